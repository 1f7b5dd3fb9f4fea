//! The steps of a standby.

use crate::machine::{
    OnVolume, Operation, Parent, Point, ReplicatedGroup, ReplicatedMember, State, Transfer, conflict, exists, invalid,
    not_found,
};
use crate::replication::validate::validate_count;
use levee_probe::mutant;
use levee_proto::api::*;
use uuid::Uuid;

impl State {
    /// Returns the new session, or 0 if this site does not follow the sender.
    pub(super) fn accept_greeting(&mut self, id: Uuid, node: &str, greeting: &Greeting) -> Result<u64, Problem> {
        let Greeting { name, settings, addresses, is_new, state: peer, .. } = greeting;
        let node = self.replicator_node(node)?;
        if !peer.role.sends() {
            return Err(invalid("only a primary sends a greeting"));
        }
        if !self.tables.replication.groups.contains_key(&id) {
            if !is_new || !peer.is_origin {
                return Err(not_found(format!("group '{name}' was deleted there: delete it here too")));
            }
            self.check_new_group(name)?;
            self.add_group(id, ReplicatedGroup::new(name.clone(), SiteRole::Standby, addresses.clone(), *settings));
        }
        self.check_peer(id, peer)?;
        self.learn_from_peer(id, peer);
        let group = self.replicated(id);
        let follows =
            group.role == SiteRole::Standby && (peer.term == group.term || mutant!("an old term is accepted"));
        if !follows || group.suspended.is_some() {
            return Ok(0);
        }
        let session = self.begin_session(id, node);
        self.drop_broken_points(id);
        for volume in self.replicated(id).volumes() {
            // A volume without its key cannot be attached, and `Begin` says so.
            if self.admit(volume, Operation::Receive).is_ok() {
                self.attach_for_session(id, volume);
            }
        }
        Ok(session)
    }

    pub(super) fn adopt_volume(
        &mut self,
        id: Uuid,
        offered: &OfferedVolume,
        copies: Option<u8>,
    ) -> Result<(), Problem> {
        let group = self.replicated(id);
        if let Some(&ReplicatedMember { volume, .. }) = group.members.get(&offered.key) {
            self.admit(volume, Operation::Receive)?;
            self.set_size(volume, offered.size.max(self.tables.volumes[&volume].size))?;
            // A new gateway has the new size from the start.
            self.attach_for_session(id, volume);
            return Ok(());
        }
        validate_count(group.members.len() + 1)?;
        let name = offered.name.clone();
        if self.volume_id(&name).is_ok() {
            return Err(exists(format!(
                "the standby has a volume named '{name}' already: adopt, rename or delete it there"
            )));
        }
        // Classes, types and nodes differ between sites. What this one lacks is left at its default.
        let copies = copies.unwrap_or(offered.copies);
        let min_copies = self.min_copies_after((offered.copies, offered.min_copies), copies);
        let class = offered.class.filter(|it| self.check_copies_of_new(&name, copies, min_copies, Some(*it)).is_ok());
        let options = VolumeOptions {
            encrypt: offered.encrypted,
            volume_type: offered.volume_type.clone().filter(|name| self.volume_type(name).is_ok()),
            failover: self.new_failover(offered.failover.as_deref()).unwrap_or_default(),
            ..VolumeOptions::default()
        };
        let request =
            CreateVolume { name: name.clone(), size: offered.size, copies: Some(copies), min_copies, class, options };
        let volume = self.apply(&request)?.id;
        _ = self.apply(&OnVolume { name, request: offered.qos });
        self.add_member(id, offered.key, ReplicatedMember { volume, is_partial: true });
        self.replicated_mut(id).transfer = None;
        self.attach_for_session(id, volume);
        Ok(())
    }

    pub(super) fn dismiss_volume(&mut self, id: Uuid, key: Uuid) -> Result<(), Problem> {
        let member = self.replicated(id).members.get(&key).ok_or_else(|| not_found("the group has no such volume"))?;
        let text =
            format!("has lost volume '{}', which the primary has removed", self.tables.volumes[&member.volume].name);
        let rewind = self.plan_leaving(id, &[key])?;
        self.rewind(rewind);
        self.remove_member(id, key);
        self.tell_of_group(id, Severity::Info, text);
        Ok(())
    }

    pub(super) fn begin_transfer(&mut self, id: Uuid, offer: &Offer) -> Result<(), Problem> {
        self.check_offer(id, offer)?;
        let group = self.replicated(id);
        let is_same = |open: &Transfer| open.point == offer.point || mutant!("another transfer is resumed");
        // Lost blocks cannot be compared.
        let is_stuck = |plan: &TransferPlan| plan.compares && self.has_lost_blocks(group.members[&plan.key].volume);
        let resumes = |open: &Transfer| is_same(open) && open.base == offer.base && !open.plans.iter().any(is_stuck);
        if !group.transfer.as_ref().is_some_and(resumes) {
            self.restart_transfer(id, offer)?;
        }
        for offered in &offer.volumes {
            let member = self.replicated(id).members[&offered.key].volume;
            self.update_volume(member, |volume| {
                (volume.labels, volume.protected) = (offered.labels.clone(), offered.protected)
            });
            if let Some(identity) =
                offered.identity.as_ref().filter(|it| self.has_site_protocol_2() && it.check().is_ok())
            {
                self.set_identity(member, identity);
            }
        }
        let group = self.replicated_mut(id);
        (group.settings, group.problem) = (offer.settings, None);
        if let Some(open) = &mut group.transfer {
            (open.point, open.term, open.is_final) = (offer.point, offer.term, offer.is_final);
        }
        Ok(())
    }

    fn check_offer(&self, id: Uuid, offer: &Offer) -> Result<(), Problem> {
        let group = self.replicated(id);
        let mut keys: Vec<Uuid> = offer.volumes.iter().map(|volume| volume.key).collect();
        keys.sort();
        let fits = |volume: &OfferedVolume| self.tables.volumes[&group.members[&volume.key].volume].size >= volume.size;
        if !keys.iter().eq(group.members.keys()) || !offer.volumes.iter().all(fits) {
            return Err(conflict("the offer does not match the standby's volumes"));
        }
        if group.point(offer.point).is_some() || offer.base.is_some_and(|base| group.point(base).is_none()) {
            return Err(conflict("the offer does not match the standby's recovery points"));
        }
        if !group.points.iter().all(|point| self.is_complete(group, point)) {
            return Err(conflict("the standby's last recovery point is not complete yet"));
        }
        self.check_version_is_known()?;
        self.check_standby_has_data(id)?;
        group.volumes().into_iter().try_for_each(|volume| self.admit(volume, Operation::Receive))
    }

    /// A standby that has lost chunks must not count as up to date.
    pub(super) fn check_standby_has_data(&self, id: Uuid) -> Result<(), Problem> {
        let group = self.replicated(id);
        // Otherwise every cycle would visit all chunks.
        if group.role != SiteRole::Standby || self.tables.disks.values().all(|disk| disk.death.is_none()) {
            return Ok(());
        }
        let mut volumes = group.members.values().map(|member| &self.tables.volumes[&member.volume]);
        match volumes.find(|volume| self.has_lost_quorum(volume)) {
            Some(volume) => Err(conflict(format!("the standby of volume '{}' has lost data with a disk", volume.name))),
            None => Ok(()),
        }
    }

    /// Nor must one with unreadable blocks. The next transfer copies such a volume in full.
    pub(super) fn check_standby_is_readable(&self, id: Uuid, advice: &str) -> Result<(), Problem> {
        let group = self.replicated(id);
        let lost = group.volumes().into_iter().find(|id| group.role == SiteRole::Standby && self.has_lost_blocks(*id));
        let Some(name) = lost.map(|id| &self.tables.volumes[&id].name) else { return Ok(()) };
        Err(conflict(format!("the standby of volume '{name}' has unreadable blocks: {advice}")))
    }

    /// Returns the volumes to the base, and plans the transfer from its beginning.
    fn restart_transfer(&mut self, id: Uuid, offer: &Offer) -> Result<(), Problem> {
        let group = self.replicated(id);
        let base = offer.base.and_then(|base| group.point(base));
        let has_base =
            |key: &Uuid| offer.in_base.contains(key) && base.is_some_and(|base| base.versions.contains_key(key));
        let is_intact = |key: &Uuid| !self.has_lost_blocks(group.members[key].volume);
        let incremental: Vec<Uuid> = group.members.keys().copied().filter(has_base).filter(is_intact).collect();
        let is_at_base = !group.is_dirty && group.points.last() == base || mutant!("a transfer ignores its base");
        let rewind = base.filter(|_| !is_at_base).map(|base| self.plan_rewind(id, base, &incremental));
        let rewind = rewind.transpose()?.unwrap_or_default();
        let plan = |offered: &OfferedVolume| {
            let (key, volume) = (offered.key, &self.tables.volumes[&group.members[&offered.key].volume]);
            let is_blank = volume.chunks.is_empty() && volume.parent.is_none() || mutant!("a full copy sends no zeros");
            let is_full = !incremental.contains(&key);
            let zero_to = if is_full && !is_blank { volume.size } else { 0 };
            let compares = zero_to > 0 && is_intact(&key) && self.has_site_protocol_2();
            TransferPlan { key, is_full, zero_to, complete: 0, compares }
        };
        let is_smaller = |it: &&OfferedVolume| it.size < self.tables.volumes[&group.members[&it.key].volume].size;
        let smaller = offer.volumes.iter().filter(|it| self.has_site_protocol_2() && is_smaller(it));
        let (plans, smaller) =
            (offer.volumes.iter().map(plan).collect(), smaller.map(|it| (it.key, it.size)).collect());
        let Offer { point, term, is_final, base, .. } = *offer;
        let transfer = Transfer { point, term, is_final, base, plans, smaller };
        let (rewound, count) = (rewind.iter().map(|(volume, _)| *volume).collect::<Vec<_>>(), group.points.len());
        self.rewind(rewind);
        rewound.into_iter().for_each(|volume| self.attach_for_session(id, volume));
        // A forced promotion needs the newest point.
        self.keep_points(id, |_, at, point| at + 1 == count || Some(point.id) == base && !point.is_doubtful);
        let group = self.replicated_mut(id);
        (group.transfer, group.is_dirty, group.delivered) = (Some(transfer), true, base);
        Ok(())
    }

    pub(super) fn advance_transfer(&mut self, id: Uuid, key: Uuid, complete: u64) -> Result<(), Problem> {
        let mut plans = self.replicated_mut(id).transfer.iter_mut().flat_map(|transfer| &mut transfer.plans);
        let plan = plans.find(|plan| plan.key == key).ok_or_else(|| conflict("no transfer of this volume is open"))?;
        plan.complete = plan.complete.max(complete);
        Ok(())
    }

    /// The newest point stays whatever space is lacking: a forced promotion has nothing else.
    pub(super) fn abandon_transfer(&mut self, id: Uuid) -> Result<(), Problem> {
        let group = self.replicated(id);
        if group.transfer.is_none() {
            return Ok(());
        }
        // An adopted volume has snapshots, and no point to return to.
        let is_disposable = |member: &ReplicatedMember| {
            let volume = &self.tables.volumes[&member.volume];
            member.is_partial && !volume.chunks.is_empty() && volume.history().snapshots.is_empty()
        };
        let disposable: Vec<Uuid> = group.members.iter().filter(|it| is_disposable(it.1)).map(|it| *it.0).collect();
        let rewind = self.plan_leaving(id, &group.members.keys().copied().collect::<Vec<_>>())?;
        self.rewind(rewind);
        disposable.into_iter().for_each(|key| self.remove_member(id, key));
        if !mutant!("an abandoned transfer is resumed") {
            self.replicated_mut(id).transfer = None;
        }
        Ok(())
    }

    pub(super) fn commit_transfer(&mut self, id: Uuid, at_ms: u64) -> Result<(), Problem> {
        let open = self.replicated(id).transfer.as_ref().ok_or_else(|| conflict("no transfer is open"))?;
        let Transfer { point, term, is_final, .. } = *open;
        let planned = self.plan_point(id)?;
        let (full, smaller) = (open.plans.iter().filter(|plan| plan.is_full && !plan.compares), open.smaller.clone());
        for volume in
            full.filter_map(|plan| Some(self.replicated(id).members.get(&plan.key)?.volume)).collect::<Vec<_>>()
        {
            if let Some(doubt) = self.tables.doubts.get_mut(&volume) {
                doubt.rewritten = Some(self.tables.volumes[&volume].version);
            }
        }
        let (versions, current_ms) = (self.take_snapshots(planned, false), at_ms.min(self.clock_ms()));
        for (key, size) in smaller {
            let of = Parent { volume: self.replicated(id).members[&key].volume, version: versions[&key] };
            self.update_snapshot(of, |snapshot| snapshot.size = size);
        }
        let group = self.replicated_mut(id);
        group.points.push(Point { id: point, term, is_final, is_doubtful: false, current_ms, versions });
        group.members.values_mut().for_each(|member| member.is_partial = false);
        (group.transfer, group.is_dirty) = (None, false);
        Ok(())
    }
}
