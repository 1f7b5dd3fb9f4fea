//! Random commands, aimed at what exists so that most of them have an effect.

use crate::common::*;
use levee_meta_state::{
    Attach, AttachRepair, BeginMigration, BeginSnapshots, Command, ConfirmDeleted, Decider, DeleteImage, DeleteProject,
    DeleteSchedule, DeleteSnapshot, DeleteVolume, DeleteVolumeType, Detach, DetachRepair, EndJob, EndMaintenance,
    EvictTrash, Eviction, Flatten, InTrash, OnNode, OnSnapshot, OnVolume, Placing, Reading, Reassign, Reassignment,
    RecordFindings, RecordUsage, RemoveDisk, RemoveNode, Respread, Rollback, RunSchedule, SetBackgroundRate, SetDisk,
    SetDiskWeight, SetProjectQos, SetQuotas, SetTypeStorage, SkipMoves, StartRebalance, State, StepStorageChange,
    StorageStatus, TrashVolume, TrashVolumes, UpdateVolumeType, VolumeAttachment,
};
use levee_proto::api::*;
use levee_proto::*;
use proptest::prelude::*;
use std::collections::BTreeSet;
use uuid::Uuid;

pub fn volume_name() -> impl Strategy<Value = String> {
    prop_oneof![
        9 => (0..4u8).prop_map(|n| format!("v{n}")),
        3 => (1..4u8).prop_map(|n| format!("c-{n}")),
        1 => Just("p:v".to_string()),
        1 => (1..9u8).prop_map(|n| format!(".deleted-{n}")),
        1 => (1..9u8).prop_map(|n| format!(".trash-{n}")),
        1 => (4..80u8).prop_map(|n| format!(".mirror-{n}")),
        1 => (0..4u8, 0..3u8).prop_map(|(v, s)| format!("v{v}@s{s}")),
    ]
}

pub fn snapshot_name() -> impl Strategy<Value = SnapshotName> {
    (volume_name(), 0..3u8).prop_map(|(volume, n)| SnapshotName { volume, snapshot: format!("s{n}") })
}

fn family() -> impl Strategy<Value = Family> {
    let count = prop_oneof![8 => 1..4u32, 1 => 64..80u32];
    (count, 1..3u32).prop_map(|(count, first)| Family { name: "c".into(), count: Some(count), first })
}

/// Epochs, versions and numbers count back from the newest until the command is aimed.
pub fn version_command() -> impl Strategy<Value = Command> {
    let back = || 0..4u32;
    prop_oneof![
        6 => proptest::collection::vec(snapshot_name(), 1..3).prop_map(|snapshots| {
            Command::BeginSnapshots(BeginSnapshots {
                request: CreateSnapshots { snapshots, ..Default::default() }, created_ms: 1,
            })
        }),
        8 => (volume_name(), back(), back()).prop_map(|(name, epoch, held)| {
            let request = Moved { epoch: Epoch(epoch), version: Version(0), held: held > 0 };
            Command::Moved(OnVolume { name, request })
        }),
        5 => (volume_name(), back(), back()).prop_map(|(name, epoch, version)| {
            Command::FinishSnapshots(OnVolume {
                name, request: Sealed { epoch: Epoch(epoch), version: Version(version) },
            })
        }),
        3 => snapshot_name().prop_map(|name| Command::DeleteSnapshot(DeleteSnapshot(name))),
        1 => volume_name().prop_map(|name| Command::DeleteImage(DeleteImage { name })),
        10 => trash_command(),
        4 => failover_command(),
        6 => migration_command(),
        4 => snapshot_name().prop_map(|name| Command::Rollback(Rollback(name))),
        5 => (snapshot_name(), family(), 0..9u8).prop_map(|(from, names, content)| {
            let source = RestoreSource {
                repository: "r".into(), id: Uuid::nil(), content: content.to_string().repeat(64), size: 1 << 20,
            };
            let restore = (content < 3).then_some(source);
            Command::CreateClones(CreateClones { restore, ..CreateClones::new(from, names) })
        }),
        2 => proptest::collection::vec(family(), 1..2)
            .prop_map(|volumes| Command::DeleteVolumes(DeleteVolumes { volumes })),
        3 => (volume_name(), back(), 0..3u64).prop_map(|(name, epoch, number)| {
            Command::Pruned(OnVolume { name, request: Pruned { epoch: Epoch(epoch), number } })
        }),
        3 => volume_name().prop_map(|name| Command::Flatten(Flatten { name })),
        3 => (volume_name(), back()).prop_map(|(name, epoch)| {
            Command::Flattened(OnVolume { name, request: Flattened { epoch: Epoch(epoch) } })
        }),
        3 => (volume_name(), 1..1200u64, proptest::bool::ANY).prop_map(|(name, mib, allow_shrink)| {
            Command::Resize(OnVolume { name, request: ResizeVolume { size: mib << 20, allow_shrink } })
        }),
    ]
}

/// The trash, protection and renaming.
fn trash_command() -> impl Strategy<Value = Command> {
    let id = || (1..8u64).prop_map(VolumeId);
    let update = || any::<bool>().prop_map(|on| UpdateVolume { protected: Some(on), ..UpdateVolume::default() });
    prop_oneof![
        4 => volume_name().prop_map(|name| TrashVolume { name }.into()),
        2 => family().prop_map(|family| TrashVolumes(DeleteVolumes { volumes: vec![family] }).into()),
        4 => (id(), proptest::option::of(volume_name()))
            .prop_map(|(id, name)| InTrash { project: None, request: UndeleteVolume { id, name } }.into()),
        1 => id().prop_map(|id| InTrash { project: None, request: PurgeVolumes { ids: vec![id, id] } }.into()),
        1 => proptest::collection::vec(id(), 1..4)
            .prop_map(|ids| EvictTrash { ids, why: Eviction::NoSpace, chosen_ms: u64::MAX }.into()),
        1 => (0..9u64).prop_map(|retention_seconds| TrashPolicy { retention_seconds }.into()),
        2 => (volume_name(), update()).prop_map(|(name, request)| OnVolume { name, request }.into()),
        2 => (snapshot_name(), update()).prop_map(|(name, request)| OnSnapshot { name, request }.into()),
        2 => (volume_name(), volume_name())
            .prop_map(|(name, new)| OnVolume { name, request: Rename { name: new } }.into()),
        2 => (snapshot_name(), snapshot_name())
            .prop_map(|(name, new)| OnSnapshot { name, request: Rename { name: new.snapshot } }.into()),
    ]
}

pub fn failover_command() -> impl Strategy<Value = Command> {
    use Reassignment::*;
    let policy = proptest::sample::select(vec!["any", "none", "n1,n2"])
        .prop_map(|policy| UpdateVolume { failover: Some(policy.into()), ..UpdateVolume::default() });
    let why = proptest::sample::select(vec![Failover, Failback, Resume, Seize, Keep]);
    prop_oneof![
        1 => (volume_name(), policy).prop_map(|(name, request)| OnVolume { name, request }.into()),
        3 => (1..6u64, 1..5u32, why).prop_map(|(volume, to, why)| {
            let from = AttachmentId { volume: VolumeId(volume), attachment: 0 };
            Reassign { from, tenure: 0, to: NodeId(to), why }.into()
        }),
    ]
}

fn create_command() -> impl Strategy<Value = Command> {
    (volume_name(), 1..=3u8, 1..1200u64).prop_map(|(name, copies, mib)| {
        let min_copies = copies.div_ceil(2);
        Command::CreateVolume(CreateVolume::new(name, mib << 20, copies, min_copies))
    })
}

pub fn migration_command() -> impl Strategy<Value = Command> {
    (0..9u64, volume_name(), 0..5u8, alive()).prop_map(|(kind, name, node, alive)| match kind {
        0..4 => {
            let claim = if kind < 2 { Claim::Read } else { Claim::Write };
            let request = ClaimVolume { node: NodeId(1), incarnation: uuid(0), tenure: kind % 2, claim };
            OnVolume { name, request }.into()
        }
        4 => {
            let keep = if node < 3 { MigrationSide::Source } else { MigrationSide::Target };
            OnVolume { name, request: EndMigration { keep, migration: None } }.into()
        }
        _ => BeginMigration { name, node: format!("n{node}"), alive }.into(),
    })
}

/// Tenure 0 stands for the source, and 1 for the target.
fn aim_claim(name: &str, request: &ClaimVolume, state: &State) -> Option<ClaimVolume> {
    let pending = state.volume(state.volume_named(name).ok()?.id)?.migration.as_ref()?;
    let party = if request.tenure == 0 { pending.source } else { pending.target };
    let incarnation = state.node(party.node)?.incarnation;
    Some(ClaimVolume { node: party.node, incarnation, tenure: party.tenure, claim: request.claim.clone() })
}

fn qos_command() -> impl Strategy<Value = Command> {
    (0..8u8, volume_name(), 0..2u8, proptest::option::of(0..100u64)).prop_map(|(kind, volume, number, iops)| {
        let (name, limits) = (format!("t{number}"), IoRates { iops, ..IoRates::default() });
        let policy = IoPolicy { limits, iops_per_gib: iops.map(|iops| iops / 2), ..IoPolicy::default() };
        match kind {
            0 => UpdateVolumeType(VolumeType { name, policy, storage: Default::default(), cold: None }).into(),
            1 => DeleteVolumeType { name }.into(),
            2 => OnVolume { name: volume, request: policy }.into(),
            3 => {
                let qos = ProjectQos { limits, burst: None, default_type: iops.map(|_| name) };
                SetProjectQos { name: DEFAULT_PROJECT.into(), qos }.into()
            }
            4 | 5 => {
                OnVolume { name: volume, request: RetypeVolume { volume_type: name, storage: Default::default() } }
                    .into()
            }
            _ => VolumeType { name, policy, storage: Default::default(), cold: None }.into(),
        }
    })
}

fn storage_command() -> impl Strategy<Value = Command> {
    let class = proptest::option::of(proptest::sample::select(vec![ClassChoice::Any, ClassChoice::Ssd]));
    (0..6u8, volume_name(), 1..6u64, class, proptest::option::of(0..5u8)).prop_map(|(kind, name, id, class, copies)| {
        let storage = StorageSettings { class, copies };
        match kind {
            0 => SetTypeStorage { name: format!("t{}", id % 2), storage }.into(),
            1 => StepStorageChange { volume: VolumeId(id), moves: vec![], status: StorageStatus::Done }.into(),
            _ => OnVolume { name, request: UpdateVolume { class, copies, ..UpdateVolume::default() } }.into(),
        }
    })
}

pub fn alive() -> impl Strategy<Value = BTreeSet<NodeId>> {
    prop_oneof![
        6 => Just((1..=8).map(NodeId).collect::<BTreeSet<_>>()),
        1 => proptest::collection::btree_set((1..=6u32).prop_map(NodeId), 0..6),
    ]
}

fn register_command() -> impl Strategy<Value = Command> {
    let disks = proptest::collection::vec((0..3u64, 0..8u64), 0..3);
    (0..5u64, 0..3u64, disks, 0..20u8).prop_map(|(node, incarnation, disks, stolen)| {
        let owner = if stolen == 0 { (node + 1) % 5 } else { node };
        let disks: Vec<_> = disks.into_iter().map(|(d, chunks)| (1000 + owner * 10 + d, chunks)).collect();
        Command::RegisterNode(node_named(&format!("n{node}"), node * 10 + incarnation, &disks))
    })
}

fn disk_state() -> impl Strategy<Value = DiskState> {
    prop_oneof![3 => Just(DiskState::InService), 2 => Just(DiskState::Draining), 2 => Just(DiskState::Dead)]
}

/// The members to remove are positions until the command is aimed.
fn change_command() -> impl Strategy<Value = Command> {
    let remove = proptest::collection::btree_set(0..4u64, 0..3);
    let change = (0..6u32, 0..5u32, remove, 0..3u8).prop_map(|(index, back, remove, add)| {
        let remove = remove.into_iter().map(ReplicaId).collect();
        ReplicaChange { index, config: ConfigNo(back), remove, add, quorum: None }
    });
    (volume_name(), 0..4u32, proptest::collection::vec(change, 1..4), alive()).prop_map(
        |(name, back, changes, alive)| {
            Command::ChangeReplicas(Placing::new(name, ChangeReplicas { epoch: Epoch(back), changes }, alive))
        },
    )
}

fn suspension() -> impl Strategy<Value = Command> {
    (1..4u64, 1..8u64, 1..4u32).prop_map(|(v, attachment, n)| {
        let user = AttachmentId { volume: VolumeId(v), attachment };
        levee_meta_state::SuspendForRepair { user, node: NodeId(n) }.into()
    })
}

pub fn command() -> impl Strategy<Value = Command> {
    prop_oneof![
        2 => register_command(),
        6 => create_command(),
        1 => volume_name().prop_map(|name| Command::DeleteVolume(DeleteVolume { name })),
        35 => version_command(),
        6 => qos_command(),
        3 => storage_command(),
        7 => prop_oneof![5 => crate::encryption::command(), 2 => crate::random_packs::command()],
        5 => (volume_name(), proptest::option::of((0..5u8).prop_map(|n| format!("n{n}"))), alive())
            .prop_map(|(name, node, alive)| Command::Attach(Attach { name, node, alive })),
        3 => volume_name().prop_map(|name| Command::Detach(Detach { name })),
        2 => (volume_name(), 0..3u64, 0..3u8).prop_map(|(name, id, kind)| {
            let kind = [JobKind::Import, JobKind::Export, JobKind::Copy][usize::from(kind)];
            let request = BeginJob { id: uuid(id), kind, by: "levee".into(), stream: None };
            Command::BeginJob(OnVolume { name, request })
        }),
        3 => (volume_name(), 0..3u64).prop_map(|(name, id)| Command::EndJob(EndJob { name, id: uuid(id) })),
        8 => (volume_name(), 0..4u64, 0..8u64).prop_map(|(name, attachment, incarnation)| {
            // Resolved against the state before it is applied: see `aim`.
            let request = OpenVolume { node: NodeId(0), incarnation: uuid(incarnation), attachment, fenced: None };
            Command::Open(OnVolume { name, request })
        }),
        12 => (volume_name(), 0..4u32, proptest::collection::vec(0..12u32, 1..6), alive())
            .prop_map(|(name, back, indexes, alive)| {
                Command::Allocate(Placing::new(name, AllocateChunks { epoch: Epoch(back), indexes }, alive))
            }),
        2 => (1..=5u32)
            .prop_map(|node| Command::ConfirmDeleted(ConfirmDeleted { node: NodeId(node), replicas: Vec::new() })),
        20 => change_command(),
        3 => (1..=8u32, disk_state(), 0..3u8).prop_map(|(disk, state, by)| {
            let by = [Decider::Silence, Decider::Failure, Decider::Operator][usize::from(by)];
            Command::SetDisk(SetDisk { disk: DiskId(disk), state, reason: None, by })
        }),
        2 => (1..6u64, 1..6u32)
            .prop_map(|(v, n)| Command::AttachRepair(AttachRepair { volume: VolumeId(v), node: NodeId(n) })),
        4 => suspension(),
        1 => (1..6u64, 0..40u64)
            .prop_map(|(v, attachment)| Command::DetachRepair(DetachRepair { volume: VolumeId(v), attachment })),
        1 => (0..2u64).prop_map(|rate| Command::SetBackgroundRate(SetBackgroundRate { rate: Some(rate) })),
        2 => (proptest::collection::vec(snapshot_name(), 0..3), snapshot_name(), 0..9u64).prop_map(|(take, old, due)| {
            let (delete, due_ms) = (vec![old], due);
            Command::RunSchedule(RunSchedule { name: "often".into(), due_ms, take, delete, problem: None })
        }),
        1 => (0..4u32).prop_map(|last| {
            let (name, volumes, at) = ("often".into(), vec!["v*".into()], "@daily".into());
            let keep = Keep { last, ..Keep::default() };
            Command::CreateSchedule(Schedule { name, volumes, at, keep, backup: last == 2, freeze: last == 1 })
        }),
        1 => Just(Command::DeleteSchedule(DeleteSchedule { name: "often".into() })),
        12 => operator_command(),
        3 => project_command(),
        2 => (0..400u32).prop_map(|percent| {
            let over_provision = Some(if percent < 200 { Limit::None } else { Limit::Percent(percent) });
            Command::SetLimits(ChangeLimits { over_provision, ..ChangeLimits::default() })
        }),
    ]
}

fn project_command() -> impl Strategy<Value = Command> {
    let quota = (proptest::sample::select(&Resource::ALL[..]), proptest::option::of(0..3u64));
    prop_oneof![
        4 => Just(CreateProject { name: "p".into(), quotas: Default::default() }.into()),
        2 => quota.prop_map(|one| {
            SetQuotas { name: "p".into(), request: UpdateProject { quotas: [one].into() } }.into()
        }),
        1 => (0..3u64).prop_map(|bytes| RecordUsage(vec![("p".into(), Reading::Stored(bytes))]).into()),
        1 => Just(DeleteProject { name: "p".into() }.into()),
    ]
}

/// Moves are aimed at copies that are there.
fn operator_command() -> impl Strategy<Value = Command> {
    let moves = proptest::collection::vec((0..60u64, 1..9u32), 1..6);
    prop_oneof![
        2 => (1..6u32, proptest::bool::ANY).prop_map(|(node, drain)| {
            Command::SetNode(OnNode { node: NodeId(node), request: SetNodeState { drain, reason: None } })
        }),
        1 => (1..6u32, proptest::bool::ANY)
            .prop_map(|(n, force)| Command::RemoveNode(RemoveNode { node: NodeId(n), force })),
        1 => (1..9u32, proptest::bool::ANY)
            .prop_map(|(d, force)| Command::RemoveDisk(RemoveDisk { disk: DiskId(d), force })),
        1 => (1..9u32, 0..200u32)
            .prop_map(|(d, weight)| Command::SetDiskWeight(SetDiskWeight { disk: DiskId(d), weight })),
        1 => proptest::option::of(4..8u16).prop_map(|width| {
            Command::SetPlacement(ChangePlacement { scatter_width: Some(width.unwrap_or(0)), ..Default::default() })
        }),
        4 => moves.prop_map(|moves| {
            let one = |(replica, to)| PlannedMove {
                volume: VolumeId(0), index: 0, replica: ReplicaId(replica), from: DiskId(0), to: DiskId(to), bytes: 1,
            };
            Command::StartRebalance(StartRebalance {
                goal: RebalanceGoal::Space, moves: moves.into_iter().map(one).collect(),
            })
        }),
        1 => Just(Command::CancelRebalance),
        4 => (1..6u64, proptest::option::of(0..12u32), proptest::bool::ANY).prop_map(|(volume, damaged, is_final)| {
            let flaws = Flaws { damaged: damaged.map(ChunkRange::of).into_iter().collect(), ..Flaws::default() };
            let findings = Findings { volume: VolumeId(volume), flaws, ..Findings::default() };
            RecordFindings { findings: vec![(NodeId(1), findings)], is_final }.into()
        }),
        1 => (0..60u64).prop_map(|r| Command::SkipMoves(SkipMoves { replicas: BTreeSet::from([ReplicaId(r)]) })),
        1 => (0..2u32, 1..100u64).prop_map(|(node, seconds)| {
            let node = (node > 0).then(|| "n1".to_string());
            Command::StartMaintenance(StartMaintenance { node, seconds, reason: None })
        }),
        1 => Just(Command::EndMaintenance(EndMaintenance { node: None })),
    ]
}

/// Copies that are there, by position; each once.
fn aim_moves(moves: Vec<PlannedMove>, state: &State) -> Vec<PlannedMove> {
    let volumes = (1..60).map(VolumeId).filter_map(|id| Some((id, state.volume(id)?)));
    let all: Vec<(VolumeId, u32, ReplicaPlace)> = volumes
        .flat_map(|(id, v)| v.chunks.iter().flat_map(move |(i, c)| c.places().map(move |(_, r)| (id, *i, r))))
        .collect();
    let mut seen = BTreeSet::new();
    let aimed = moves.into_iter().map(|one| match all.get(one.replica.0 as usize % all.len().max(1)) {
        Some((volume, index, r)) => {
            PlannedMove { volume: *volume, index: *index, replica: r.replica, from: r.disk, ..one }
        }
        None => one,
    });
    aimed.filter(|one| seen.insert(one.replica)).collect()
}

/// Makes most commands meaningful: a random epoch or attachment would nearly always be refused.
pub fn aim(command: Command, state: &State) -> Command {
    match command {
        Command::Open(OnVolume { name, request }) => {
            let Some(at) = state.volume_named(&name).ok().and_then(|v| v.attachment) else {
                return Command::Open(OnVolume { name, request });
            };
            let current = state.node(at.node).map_or(request.incarnation, |n| n.incarnation);
            let incarnation = if request.incarnation > uuid(1) { current } else { request.incarnation };
            let attachment = at.attachment.saturating_sub(request.attachment / 3);
            Command::Open(OnVolume {
                name,
                request: OpenVolume { node: at.node, incarnation, attachment, fenced: None },
            })
        }
        Command::Allocate(Placing { name, request, alive, full, space }) => {
            let newest = state.volume_named(&name).map_or(0, |v| v.epoch.0);
            let epoch = Epoch(newest.saturating_sub(request.epoch.0 / 3));
            Command::Allocate(Placing { name, request: AllocateChunks { epoch, ..request }, alive, full, space })
        }
        Command::Reassign(drawn @ Reassign { from, to, why, .. }) => {
            let user = state.volume(from.volume).and_then(|volume| volume.user());
            let aimed = |user: &VolumeAttachment| match why {
                Reassignment::Keep => Reassign::new(from.volume, user, user.node, why),
                Reassignment::Failback => Reassign::new(from.volume, user, user.home.unwrap_or(to), why),
                _ => Reassign::new(from.volume, user, to, why),
            };
            user.map_or(drawn, aimed).into()
        }
        Command::ConfirmDeleted(ConfirmDeleted { node, .. }) => {
            let mut replicas = state.intent(node, 0).map(|i| i.deletes).unwrap_or_default();
            replicas.truncate(3);
            Command::ConfirmDeleted(ConfirmDeleted { node, replicas })
        }
        Command::ChangeReplicas(Placing { name, request, alive, full, space }) => {
            let Ok(volume) = state.volume_named(&name) else {
                return Command::ChangeReplicas(Placing { name, request, alive, full, space });
            };
            let epoch = Epoch(volume.epoch.0.saturating_sub(request.epoch.0 / 3));
            let changes = request.changes.into_iter().map(|c| aim_change(c, state, volume.id)).collect();
            Command::ChangeReplicas(Placing { name, request: ChangeReplicas { epoch, changes }, alive, full, space })
        }
        Command::StartRebalance(StartRebalance { moves, .. }) if moves.len() == 3 => {
            Respread { moves: aim_moves(moves, state) }.into()
        }
        Command::StartRebalance(StartRebalance { goal, moves }) => {
            let step = state.volume_ids().find_map(|id| state.plan_local_step(id, &BTreeSet::new(), &[]));
            let step = step.filter(|_| moves.len().is_multiple_of(2));
            step.map_or_else(|| StartRebalance { goal, moves: aim_moves(moves, state) }.into(), Command::from)
        }
        Command::Claim(OnVolume { name, request }) => {
            Command::Claim(OnVolume { request: aim_claim(&name, &request, state).unwrap_or(request), name })
        }
        Command::ChangePack(command) => crate::random_packs::aim(command, state),
        other => aim_version(other, state),
    }
}

fn aim_version(command: Command, state: &State) -> Command {
    let epoch = |name: &str, back: Epoch| {
        let newest = (1..60).filter_map(|id| state.volume(VolumeId(id))).find(|v| v.name == name);
        Epoch(newest.map_or(0, |v| v.epoch.0.saturating_sub(back.0 / 3)))
    };
    let versions = |name: &str| state.volume_versions(name).unwrap_or_default();
    let aim_name = |name: String| match SnapshotName::parse(&name) {
        Some(snapshot) => aim_snapshot(snapshot, state).to_string(),
        None => name,
    };
    match command {
        Command::Attach(Attach { name, node, alive }) => Command::Attach(Attach { name: aim_name(name), node, alive }),
        Command::Detach(Detach { name }) => Command::Detach(Detach { name: aim_name(name) }),
        Command::DeleteSnapshot(DeleteSnapshot(name)) => {
            Command::DeleteSnapshot(DeleteSnapshot(aim_snapshot(name, state)))
        }
        Command::Rollback(Rollback(name)) => Command::Rollback(Rollback(aim_snapshot(name, state))),
        Command::CreateClones(request) => {
            let from = aim_snapshot(request.from, state);
            Command::CreateClones(CreateClones { from, ..request })
        }
        Command::Moved(OnVolume { name, request: Moved { epoch: back, held, .. } }) => {
            let version = versions(&name).hold.unwrap_or_default();
            let request = Moved { epoch: epoch(&name, back), version, held };
            Command::Moved(OnVolume { name, request })
        }
        Command::FinishSnapshots(OnVolume { name, request: Sealed { epoch: back, version } }) => {
            let version = Version(versions(&name).version.0.saturating_sub(version.0));
            let request = Sealed { epoch: epoch(&name, back), version };
            Command::FinishSnapshots(OnVolume { name, request })
        }
        Command::Pruned(OnVolume { name, request: Pruned { epoch: back, number } }) => {
            let number = versions(&name).number.saturating_sub(number);
            let request = Pruned { epoch: epoch(&name, back), number };
            Command::Pruned(OnVolume { name, request })
        }
        Command::RecordFindings(mut command) => {
            for (node, findings) in &mut command.findings {
                findings.epoch = state.volume(findings.volume).map_or(Epoch(0), |volume| volume.epoch);
                *node = state.doubt_of(findings.volume).and_then(|doubt| doubt.gateway).unwrap_or(*node);
            }
            command.into()
        }
        Command::Flattened(OnVolume { name, request }) => {
            let request = Flattened { epoch: epoch(&name, request.epoch) };
            Command::Flattened(OnVolume { name, request })
        }
        other => other,
    }
}

/// One that is there; which, the name says.
fn aim_snapshot(name: SnapshotName, state: &State) -> SnapshotName {
    let all = state.snapshots_after(None, Default::default(), 99).unwrap_or_default();
    let position: usize = name.volume.bytes().chain(name.snapshot.bytes()).map(usize::from).sum();
    match all.get(position % all.len().max(1)) {
        Some((_, snapshot)) => SnapshotName { volume: snapshot.volume.clone(), snapshot: snapshot.name.clone() },
        None => name,
    }
}

fn aim_change(change: ReplicaChange, state: &State, volume: VolumeId) -> ReplicaChange {
    let chunks = state.volume(volume).map(|v| v.chunks.clone()).unwrap_or_default();
    let index = chunks.keys().cycle().nth(change.index as usize).copied().unwrap_or(change.index);
    let Some(chunk) = chunks.get(&index) else { return change };
    let member = |r: &ReplicaId| chunk.replicas.get(r.0 as usize).map_or(*r, |place| place.replica);
    ReplicaChange {
        index,
        config: ConfigNo(chunk.config.0.saturating_sub(change.config.0 / 4)),
        remove: change.remove.iter().map(member).collect(),
        add: change.add,
        quorum: None,
    }
}
