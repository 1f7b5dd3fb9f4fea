//! The list of all commands.

use crate::cluster::clock::CorrectClock;
use crate::cluster::conditions::ConditionChange;
use crate::cluster::expected_nodes::{ConfirmNodes, ExpectNodes};
use crate::cluster::features::{EnableFeature, SetNodeSoftware};
use crate::cluster::founding::{Found, SetLevel};
use crate::cluster::generations::Recover;
use crate::cluster::intents::SetBackgroundRate;
use crate::cluster::maintenance::EndMaintenance;
use crate::cluster::meta_backups::RecordMetaBackup;
use crate::cluster::meta_servers::{PinMember, ReleaseMember};
use crate::cluster::unknown_volumes::{AdoptUnknown, FreeUnknown};
use crate::gateway_calls::Of;
use crate::keyed::Keyed;
use crate::machine::{
    Answer, Change, FIRST_LEVEL, Key, Note, OnNode, OnSnapshot, OnVolume, Outcome, Placing, State, Thing,
};
use crate::placement::deletions::ConfirmDeleted;
use crate::placement::disk_service::{SetDisk, SetDiskWeight};
use crate::placement::leaving::{RemoveDisk, RemoveNode};
use crate::placement::local_copies::MoveToGateway;
use crate::placement::moves::{CancelRebalance, SkipMoves, StartRebalance};
use crate::placement::relocations::ExpireRelocations;
use crate::placement::respread::Respread;
use crate::placement::salvage::{EndSalvage, Salvage};
use crate::projects::manage::{DeleteProject, SetQuotas};
use crate::projects::usage::RecordUsage;
use crate::replication::give_up::GiveUpPoints;
use crate::replication::groups::{DeleteGroup, OnGroup, SyncGroup};
use crate::replication::members::AdoptVolumes;
use crate::replication::roles::{Demote, Rejoin};
use crate::replication::verify::{Resync, VerifyGroup};
use crate::security::audit::{Audit, Audited};
use crate::security::authorities::{ChangeTrust, Secure};
use crate::security::certificates::{Certify, Invite};
use crate::security::expiries::RecordCaExpiry;
use crate::security::tokens::{AddToken, RevokeToken};
use crate::snapshots::delete::DeleteSnapshot;
use crate::snapshots::rollback::Rollback;
use crate::snapshots::schedules::{DeleteSchedule, ReportBackups, RunSchedule};
use crate::snapshots::take::BeginSnapshots;
use crate::volumes::accept_loss::AcceptLoss;
use crate::volumes::attach::{Attach, Detach};
use crate::volumes::clones::RestoreBackup;
use crate::volumes::cold::{PackUnused, PackVolume, SetTypeCold};
use crate::volumes::delete::DeleteVolume;
use crate::volumes::encryption::ChangeKey;
use crate::volumes::eras::RecoverEpochs;
use crate::volumes::findings::RecordFindings;
use crate::volumes::flatten::Flatten;
use crate::volumes::images::DeleteImage;
use crate::volumes::initiators::{Allow, Disallow};
use crate::volumes::jobs::{CleanUpJob, EndJob};
use crate::volumes::kept::{AttachAndKeep, DetachTenure};
use crate::volumes::migration::BeginMigration;
use crate::volumes::qos::{DeleteVolumeType, SetProjectQos, UpdateVolumeType};
use crate::volumes::reassign::Reassign;
use crate::volumes::storage::{SetTypeStorage, StepStorageChange};
use crate::volumes::temporary::{AttachTemporarily, DetachOwned};
use crate::volumes::trash::{EvictTrash, InTrash, TrashVolume, TrashVolumes};
use crate::volumes::unused::{AttachRepair, DetachRepair, SuspendForRepair};
use levee_proto::api::*;
use serde::{Deserialize, Serialize};

/// About how many bytes every command takes in the log.
const BASE_WEIGHT: usize = 512;

/// Makes [`Command`], which is whichever of these it is. Those behind the `;` bring nothing along.
macro_rules! commands {
    ($($name:ident($type:ty),)* ; $($bare:ident,)*) => {
        /// One change. Part of the Raft log's format: variants and fields are only ever added.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum Command {
            $($name($type),)*
            $($bare,)*
        }

        $(impl From<$type> for Command {
            fn from(command: $type) -> Command {
                Command::$name(command)
            }
        })*

        $(impl From<$bare> for Command {
            fn from(_: $bare) -> Command {
                Command::$bare
            }
        })*

        /// The value of an expression for whichever command it is.
        macro_rules! each {
            ($command:expr, $one:ident => $value:expr) => {
                match $command {
                    $(Command::$name($one) => $value,)*
                    $(Command::$bare => {
                        let $one = &$bare;
                        $value
                    })*
                }
            };
        }
    };
}

commands! {
    Found(Found),
    RegisterNode(RegisterNode),
    CreateVolume(CreateVolume),
    DeleteVolume(DeleteVolume),
    Attach(Attach),
    Detach(Detach),
    Open(OnVolume<OpenVolume>),
    Allocate(Placing<AllocateChunks>),
    ConfirmDeleted(ConfirmDeleted),
    ChangeReplicas(Placing<ChangeReplicas>),
    SetDisk(SetDisk),
    AttachRepair(AttachRepair),
    DetachRepair(DetachRepair),
    SuspendForRepair(SuspendForRepair),
    SetBackgroundRate(SetBackgroundRate),
    BeginSnapshots(BeginSnapshots),
    Moved(OnVolume<Moved>),
    FinishSnapshots(OnVolume<Sealed>),
    DeleteSnapshot(DeleteSnapshot),
    Rollback(Rollback),
    CreateClones(CreateClones),
    DeleteVolumes(DeleteVolumes),
    Pruned(OnVolume<Pruned>),
    Flatten(Flatten),
    RecoverEpochs(RecoverEpochs),
    Flattened(OnVolume<Flattened>),
    Resize(OnVolume<ResizeVolume>),
    SetLimits(ChangeLimits),
    SetLevel(SetLevel),
    SetNode(OnNode<SetNodeState>),
    RemoveNode(RemoveNode),
    RemoveDisk(RemoveDisk),
    SetDiskWeight(SetDiskWeight),
    SetPlacement(ChangePlacement),
    StartRebalance(StartRebalance),
    SkipMoves(SkipMoves),
    StartMaintenance(StartMaintenance),
    EndMaintenance(EndMaintenance),
    Note(Vec<Note>),
    CreateVolumes(CreateVolumes),
    Keyed(Keyed<Command>),
    Of(Of<Command>),
    Recover(Recover),
    Inventory(OnNode<Inventory>),
    AcceptLoss(AcceptLoss),
    PinMember(PinMember),
    ReleaseMember(ReleaseMember),
    BeginJob(OnVolume<BeginJob>),
    EndJob(EndJob),
    CleanUpJob(CleanUpJob),
    Conditions(ConditionChange),
    CreateSchedule(Schedule),
    DeleteSchedule(DeleteSchedule),
    RunSchedule(RunSchedule),
    ReportBackups(ReportBackups),
    DeleteImage(DeleteImage),
    UpdateVolume(OnVolume<UpdateVolume>),
    Secure(Secure),
    ChangeTrust(ChangeTrust),
    Invite(Invite),
    Certify(Certify),
    RevokeCertificates(RevokeCertificates),
    AddToken(AddToken),
    RevokeToken(RevokeToken),
    Audit(Audit),
    Audited(Audited<Command>),
    CreateProject(CreateProject),
    SetQuotas(SetQuotas),
    DeleteProject(DeleteProject),
    RecordUsage(RecordUsage),
    TrashVolume(TrashVolume),
    TrashVolumes(TrashVolumes),
    Undelete(InTrash<UndeleteVolume>),
    Purge(InTrash<PurgeVolumes>),
    EvictTrash(EvictTrash),
    SetTrashPolicy(TrashPolicy),
    RenameVolume(OnVolume<Rename>),
    RenameSnapshot(OnSnapshot<Rename>),
    UpdateSnapshot(OnSnapshot<UpdateVolume>),
    ChangeKey(ChangeKey),
    CreateVolumeType(VolumeType),
    UpdateVolumeType(UpdateVolumeType),
    DeleteVolumeType(DeleteVolumeType),
    Retype(OnVolume<RetypeVolume>),
    SetVolumeQos(OnVolume<IoPolicy>),
    SetProjectQos(SetProjectQos),
    Reassign(Reassign),
    BeginMigration(BeginMigration),
    EndMigration(OnVolume<EndMigration>),
    Claim(OnVolume<ClaimVolume>),
    SetNodeSoftware(SetNodeSoftware),
    EnableFeature(EnableFeature),
    Salvage(Salvage),
    EndSalvage(EndSalvage),
    CorrectClock(CorrectClock),
    RecordBackup(OnVolume<RecordBackup>),
    AttachTemporarily(AttachTemporarily),
    DetachOwned(DetachOwned),
    RestoreBackup(RestoreBackup),
    ExpectNodes(ExpectNodes),
    RecordMetaBackup(RecordMetaBackup),
    MoveToGateway(MoveToGateway),
    RecordFindings(RecordFindings),
    Respread(Respread),
    SetTypeStorage(SetTypeStorage),
    StepStorageChange(StepStorageChange),
    ChangePack(Placing<ChangePack>),
    SetColdPolicy(OnVolume<SetColdPolicy>),
    SetTypeCold(SetTypeCold),
    PackVolume(PackVolume),
    PackUnused(PackUnused),
    CreateReplicationGroup(CreateReplicationGroup),
    UpdateReplicationGroup(OnGroup<UpdateReplicationGroup>),
    DeleteReplicationGroup(OnGroup<DeleteGroup>),
    SyncGroup(OnGroup<SyncGroup>),
    TestGroup(OnGroup<TestGroup>),
    Demote(OnGroup<Demote>),
    Promote(OnGroup<PromoteGroup>),
    Rejoin(OnGroup<Rejoin>),
    Replicator(ReplicatorRequest),
    AllowInitiator(OnVolume<Allow>),
    DisallowInitiator(OnVolume<Disallow>),
    SetSharing(OnVolume<SetSharing>),
    SetPortal(OnNode<SetPortal>),
    ClaimForTarget(OnVolume<ClaimForTarget>),
    ReleaseFromTarget(OnVolume<ReleaseFromTarget>),
    SetReservations(OnVolume<SetReservations>),
    AdoptUnknown(AdoptUnknown),
    FreeUnknown(FreeUnknown),
    RecordCaExpiry(RecordCaExpiry),
    ReportSiteCertificate(ReportSiteCertificate),
    GiveUpPoints(GiveUpPoints),
    ExpireRelocations(ExpireRelocations),
    AttachAndKeep(AttachAndKeep),
    DetachTenure(DetachTenure),
    VerifyGroup(OnGroup<VerifyGroup>),
    Resync(OnGroup<Resync>),
    AdoptVolumes(OnGroup<AdoptVolumes>),
    ;
    CancelRebalance,
    ConfirmNodes,
}

impl Change for Command {
    type Answer = Answer;
    const LEVEL: u32 = FIRST_LEVEL;

    fn validate(&self) -> Result<(), Problem> {
        each!(self, command => command.validate())
    }

    fn validate_at(&self, level: u32) -> Result<(), Problem> {
        each!(self, command => command.validate_at(level))
    }

    fn weight(&self) -> usize {
        BASE_WEIGHT + each!(self, command => command.weight())
    }

    fn level(&self) -> u32 {
        each!(self, command => command.level())
    }

    fn takes_key(&self) -> bool {
        each!(self, command => command.takes_key())
    }

    fn key(&self) -> Option<&Key> {
        each!(self, command => command.key())
    }

    fn called_for(&self) -> Option<&str> {
        each!(self, command => command.called_for())
    }

    fn check_level(&self, level: u32) -> Result<(), Problem> {
        each!(self, command => command.check_level(level))
    }

    fn apply(&self, state: &mut State) -> Outcome {
        each!(self, command => outcome(command, state))
    }

    fn things(&self, answer: &Answer, state: &State) -> Vec<Thing> {
        each!(self, command => command.things(answer, state))
    }
}

fn outcome(command: &impl Change, state: &mut State) -> Outcome {
    command.apply(state).map(Into::into)
}
