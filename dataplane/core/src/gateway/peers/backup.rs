//! What is read from the backup that the volume is restored from, until there is a good answer.

use super::Peers;
use crate::gateway::cluster::{Cluster, NotDone};
use crate::ports::Runtime;
use levee_buffer::Bytes;
use levee_proto::api::{ByteRange, RestoreSource};
use std::time::Duration;

/// Before the repository is asked again.
const RETRY: Duration = Duration::from_secs(1);

impl<R: Runtime, C: Cluster> Peers<R, C> {
    /// Bytes of the backup, or none, where there are only zeros. `None`: the gateway stopped.
    pub async fn read_backup(&self, source: &RestoreSource, range: ByteRange) -> Option<Bytes> {
        let ask = async || {
            let answer = self.cluster.read_backup(source, range).await;
            let problem = if let Err(NotDone::Retry(why)) = &answer { Some(why.clone()) } else { None };
            self.backup_problem.replace(problem);
            answer
        };
        let is_whole = |data: &Bytes| data.is_empty() || data.len() as u64 == range.length;
        let check = |data: &Bytes| if is_whole(data) { Ok(()) } else { Err("it has another length") };
        self.insist("reads wait for a backup", RETRY, ask, check).await
    }

    /// Why it cannot be read right now.
    pub fn backup_problem(&self) -> Option<String> {
        self.backup_problem.borrow().clone()
    }
}
