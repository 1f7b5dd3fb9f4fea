//! Long outages of one part, which others must not wait for.

use std::time::Duration;

use anyhow::{Context, Result};

use super::{Done, Injector, last, node_name};
use crate::faults::schedule::{MetaOutage, Outage, Who};
use crate::faults::services::Services;

impl Injector<'_> {
    pub(super) fn outage(&self, outage: Outage, time: Duration) -> Result<Done> {
        let detail = format!("for {} ms", time.as_millis());
        match outage {
            Outage::HungDisk { node } => self.stall_disk(node, time),
            Outage::FrozenNode { node } => self.stop(&self.find(Who::Node(node), None)?, time, "freeze node"),
            Outage::FrozenTarget => {
                let (node, target) = self.services()?.serving_target(self.cluster)?;
                target.freeze_during(|| last(time))?;
                Ok(Done::new("freeze target", vec![format!("target-{node}")], detail))
            }
            Outage::FrozenReplicator { of_standby } => {
                self.services()?.site.replicators[usize::from(of_standby)].freeze_during(|| last(time))?;
                let name = if of_standby { "that of the standby" } else { "that of the primary" };
                Ok(Done::new("freeze replicator", vec![name.into()], detail))
            }
            Outage::OneWay { node, is_deaf } => {
                let (name, label) = (node_name(node), if is_deaf { "node hears nobody" } else { "nobody hears node" });
                let others = self.network()?.others(&name).map(String::from);
                let link = |other| if is_deaf { (other, name.clone()) } else { (name.clone(), other) };
                self.cut_links(&others.map(link).collect::<Vec<_>>(), time)?;
                Ok(Done::new(label, vec![name], detail))
            }
            Outage::Meta(how) => self.meta_outage(how, time),
            Outage::SecondSite => {
                self.services()?.site.set_link_down(true);
                last(time);
                self.services()?.site.set_link_down(false);
                Ok(Done::new("second site away", vec!["its link".into()], detail))
            }
        }
    }

    fn meta_outage(&self, how: MetaOutage, time: Duration) -> Result<Done> {
        let mut metas = self.cluster.daemons()?;
        metas.retain(|daemon| !daemon.is_storage());
        match how {
            MetaOutage::Killed => self.kill(&metas, time, "kill all metas"),
            MetaOutage::Frozen => self.stop(&metas, time, "freeze all metas"),
            MetaOutage::CutOff => {
                let names = super::names(&metas);
                let both = |meta: &String, node| [(meta.clone(), node_name(node)), (node_name(node), meta.clone())];
                let links = names.iter().flat_map(|meta| (0..self.nodes).flat_map(move |node| both(meta, node)));
                self.cut_links(&links.collect::<Vec<_>>(), time)?;
                Ok(Done::new("isolate all metas", names, format!("for {} ms", time.as_millis())))
            }
        }
    }

    fn services(&self) -> Result<&Services> {
        self.services.context("the run has no services")
    }
}
