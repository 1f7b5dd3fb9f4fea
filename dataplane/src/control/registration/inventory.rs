//! What the disks hold, reported to meta servers that go on with a state which may be too old to know it.

use super::Registration;
use crate::control::meta::MetaError;
use crate::core::Command;
use levee_core::control::Holdings;
use tracing::info;

impl Registration {
    /// Reports what the disks hold. The node has to be registered in this generation of the meta servers' state.
    pub async fn report_inventory(&self, generation: u64) -> Result<(), MetaError> {
        let _one = self.changing.lock().await;
        let mut all = Holdings::default();
        let parts = self.node.cores.ask_all(|done| Command::Holdings { done }).await;
        parts.into_iter().for_each(|part| all.join(part));
        for report in all.reports(self.node.incarnation, generation) {
            self.node.meta.inventory(self.node.id(), &report).await?;
        }
        info!("told the meta servers, who have begun generation {generation}, of {} copies", all.count());
        Ok(())
    }
}
