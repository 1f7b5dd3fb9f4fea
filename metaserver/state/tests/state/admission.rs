//! Which commands a volume accepts in which situation.
//!
//! `golden/admission-13.txt` and `golden/admission-14.txt` have the outcomes at the levels of releases 0.3.0 and 0.4.0.
//! They never change, since the logs of those releases must replay.

use crate::common::*;
use crate::golden::compare;
use levee_meta_state::{Change, *};
use levee_proto::NodeId;
use levee_proto::api::{self, *};

type Step = fn(&mut State) -> Result<(), Problem>;

fn run(state: &mut State, command: impl Change) -> Result<(), Problem> {
    state.apply(&command).map(drop)
}

fn on_volume<R>(state: &mut State, request: R) -> Result<(), Problem>
where
    OnVolume<R>: Change,
{
    run(state, OnVolume { name: "v".into(), request })
}

fn on_group<R>(state: &mut State, request: R) -> Result<(), Problem>
where
    OnGroup<R>: Change,
{
    run(state, OnGroup { name: "g".into(), request })
}

fn change_key(state: &mut State, change: KeyChange) -> Result<(), Problem> {
    run(state, ChangeKey { project: DEFAULT_PROJECT.into(), change })
}

fn empty_cluster(level: u32) -> State {
    let mut state = cluster_at(level, &[]);
    for node in 1..=3 {
        let request = node_named(&format!("n{node}"), 100 + node, &[(1000 + node, 100)]);
        register(&mut state, &RegisterNode { software: Some(Software::current()), ..request }).unwrap();
    }
    state.apply(&EnableFeature { feature: FEATURE_CONFIRMED_READS.into() }).unwrap();
    let key = ProviderKey { fingerprint: "k".into(), provider: "file".into(), wrapped: "w".into() };
    change_key(&mut state, KeyChange::Create(key)).unwrap();
    change_key(&mut state, KeyChange::EncryptByDefault(true)).unwrap();
    state
}

fn plain(state: &mut State) -> Result<(), Problem> {
    create(state, "v", GIB, 3).map(drop)
}

fn with_snapshot(state: &mut State) -> Result<(), Problem> {
    plain(state)?;
    snapshot(state, &["v@s"]).map(drop)
}

fn grown(state: &mut State) -> Result<(), Problem> {
    with_snapshot(state)?;
    resize(state, "v", 2 * GIB, false).map(drop)
}

fn cloned(state: &mut State) -> Result<(), Problem> {
    create(state, "parent", GIB, 3)?;
    snapshot(state, &["parent@s"])?;
    clone(state, "parent@s", Family::single("v")).map(drop)
}

fn attach_user(state: &mut State) -> Result<(), Problem> {
    attach(state, "v", Some("n1")).map(drop)
}

fn attach_command(state: &mut State, movable: bool) -> Result<(), Problem> {
    let attach = Attach { name: "v".into(), node: Some("n1".into()), alive: everyone(state) };
    run(state, AttachTemporarily { attach, temporary: TemporaryUse { owner: uuid(9), movable } })
}

fn reassign(state: &mut State, why: Reassignment) -> Result<(), Problem> {
    let id = state.volume_id("v")?;
    let user = state.volume(id).unwrap().user().cloned();
    let user = user.ok_or_else(|| Problem::new(ProblemKind::NotFound, "it has no user"))?;
    run(state, Reassign::new(id, &user, NodeId(3), why))
}

fn migrate(state: &mut State, node: &str) -> Result<(), Problem> {
    run(state, BeginMigration { name: "v".into(), node: node.into(), alive: everyone(state) })
}

fn migrating(state: &mut State) -> Result<(), Problem> {
    attach_user(state)?;
    migrate(state, "n2")
}

fn borrowed(state: &mut State) -> Result<(), Problem> {
    migrating(state)?;
    let tenure = state.volume(state.volume_id("v")?).unwrap().last_migration.unwrap();
    on_volume(state, ClaimVolume { node: NodeId(2), incarnation: uuid(102), tenure, claim: Claim::Read })
}

fn begin_job(state: &mut State, kind: JobKind) -> Result<(), Problem> {
    on_volume(state, BeginJob { id: uuid(1), kind, by: "levee".into(), stream: None })
}

fn allow(state: &mut State, host: &str) -> Result<(), Problem> {
    let (initiator, random) = (format!("iqn.2026-01.test:{host}"), ChapSecret("random-secret".into()));
    on_volume(state, Allow { initiator, settings: Default::default(), random, confirms: true })
}

fn exported(state: &mut State) -> Result<(), Problem> {
    on_volume(state, SetSharing { shared: true })?;
    allow(state, "a")
}

fn claim(state: &mut State) -> Result<(), Problem> {
    let found = state.volume_named("v")?;
    let replaces = found.is_served_by_target().then(|| attachment(state, "v").attachment);
    on_volume(state, ClaimForTarget { volume: found.id, node: "n1".into(), replaces })
}

fn make_image(state: &mut State) -> Result<(), Problem> {
    let image = Some(ImageInfo { format: "raw".into(), disk_size: GIB, data: 0, crc32c: None });
    let request = CreateSnapshots { snapshots: vec![at("v@image")], image, ..Default::default() };
    run(state, BeginSnapshots { request, created_ms: 5 })
}

fn replicate(state: &mut State) -> Result<(), Problem> {
    let (volumes, peers) = (vec!["v".into()], vec!["127.0.0.1:1".into()]);
    run(state, CreateReplicationGroup { name: "g".into(), volumes, peers, settings: Default::default() })
}

/// The other site greets as the primary of the second term.
fn greet(state: &mut State) -> Result<(), Problem> {
    let group = state.replication_group("g", 0)?.id;
    let (role, points, addresses) = (SiteRole::Primary, Vec::new(), vec!["127.0.0.1:1".into()]);
    let peer = SiteState {
        role,
        term: 2,
        is_origin: false,
        is_suspended: false,
        points,
        receiving: None,
        protocol: None,
        replaced_term: None,
    };
    let greeting =
        Greeting { group, name: "g".into(), settings: Default::default(), addresses, is_new: false, state: peer };
    let step = ReplicatorStep::Accept { node: "n1".into(), greeting };
    run(state, ReplicatorRequest { group, session: 0, serial: 0, step })
}

fn superseded(state: &mut State) -> Result<(), Problem> {
    replicate(state)?;
    greet(state)
}

fn standby(state: &mut State) -> Result<(), Problem> {
    superseded(state)?;
    on_group(state, Rejoin)
}

fn delete_key(state: &mut State) -> Result<(), Problem> {
    change_key(state, KeyChange::Delete { destroy_data: true })
}

fn flatten(state: &mut State) -> Result<(), Problem> {
    run(state, Flatten { name: "v".into() })
}

fn roll_back(state: &mut State) -> Result<(), Problem> {
    run(state, levee_meta_state::Rollback(at("v@s")))
}

const SITUATIONS: &[(&str, Step)] = &[
    ("idle", |_| Ok(())),
    ("primary", replicate),
    ("standby", standby),
    ("receiving", |s| standby(s).and_then(|()| greet(s))),
    ("demoted", |s| replicate(s).and_then(|()| on_group(s, Demote))),
    ("superseded", superseded),
    ("superseded-attached", |s| attach_user(s).and_then(|()| superseded(s))),
    ("superseded-served", |s| exported(s).and_then(|()| claim(s)).and_then(|()| superseded(s))),
    ("image", make_image),
    ("key-deleted", delete_key),
    ("protected", |s| on_volume(s, UpdateVolume { protected: Some(true), ..Default::default() })),
    ("exported", exported),
    ("served", |s| exported(s).and_then(|()| claim(s))),
    ("migrating", migrating),
    ("borrowed", borrowed),
    ("importing", |s| begin_job(s, JobKind::Import)),
    ("exporting", |s| begin_job(s, JobKind::Export)),
    ("flattening", flatten),
    ("attached", attach_user),
    ("held", |s| attach_command(s, false)),
    ("opened", |s| attach_command(s, true)),
];

/// Each with the step that creates a suitable volume.
const COMMANDS: &[(&str, Step, Step)] = &[
    ("attach", cloned, attach_user),
    ("hold", cloned, |s| attach_command(s, false)),
    ("open", cloned, |s| attach_command(s, true)),
    ("release", cloned, |s| run(s, DetachOwned { name: "v".into(), owner: uuid(9) })),
    ("seize", cloned, |s| reassign(s, Reassignment::Seize)),
    ("resume", cloned, |s| reassign(s, Reassignment::Resume)),
    ("migrate", cloned, |s| migrate(s, "n3")),
    ("grow", cloned, |s| resize(s, "v", 2 * GIB, false).map(drop)),
    ("shrink", plain, |s| resize(s, "v", GIB / 2, true).map(drop)),
    ("rename", cloned, |s| on_volume(s, api::Rename { name: "w".into() })),
    ("import", cloned, |s| begin_job(s, JobKind::Import)),
    ("export", cloned, |s| begin_job(s, JobKind::Export)),
    ("delete", cloned, |s| run(s, DeleteVolume { name: "v".into() })),
    ("trash", cloned, |s| run(s, TrashVolume { name: "v".into() })),
    ("flatten", cloned, flatten),
    ("reset-epochs", cloned, |s| run(s, RecoverEpochs { name: "v".into() })),
    ("snapshot", cloned, |s| snapshot(s, &["v@t"]).map(drop)),
    ("make-image", cloned, make_image),
    ("attach-snapshot", with_snapshot, |s| attach(s, "v@s", None).map(drop)),
    ("clone", with_snapshot, |s| clone(s, "v@s", Family::single("w")).map(drop)),
    ("roll-back", with_snapshot, roll_back),
    ("roll-back-smaller", grown, roll_back),
    ("replicate", cloned, replicate),
    ("demote", plain, |s| replicate(s).and_then(|()| on_group(s, Demote))),
    ("rejoin", plain, |s| superseded(s).or_else(|_| greet(s)).and_then(|()| on_group(s, Rejoin))),
    ("delete-with-group", plain, |s| on_group(s, DeleteGroup { delete_volumes: true })),
    ("allow", cloned, |s| allow(s, "b")),
    ("claim", cloned, claim),
    ("delete-key", cloned, delete_key),
];

/// A line for each command: the situations that refuse it, and after `|` those that its volume cannot be in.
fn matrix(level: u32) -> String {
    let (empty, mut lines) = (empty_cluster(level), String::new());
    for (command, create, apply) in COMMANDS {
        let (mut refusals, mut skipped) = (String::new(), String::new());
        for (situation, prepare) in SITUATIONS {
            let mut state = empty.clone();
            create(&mut state).unwrap();
            if prepare(&mut state).is_err() {
                skipped += &format!(" {situation}");
                continue;
            }
            match apply(&mut state).map_err(|problem| problem.kind) {
                Ok(()) => {}
                Err(ProblemKind::Conflict) => refusals += &format!(" {situation}"),
                Err(kind) => refusals += &format!(" {situation}({kind:?})"),
            }
            state.check().unwrap_or_else(|why| panic!("{command} while {situation}: {why}"));
        }
        lines += &format!("{command}:{refusals} |{skipped}\n");
    }
    lines
}

#[test]
fn commands_have_their_recorded_outcomes() {
    compare("admission-13.txt", &matrix(13));
    compare("admission-14.txt", &matrix(14));
    compare("admission.txt", &matrix(LEVEL));
}

#[test]
fn the_dry_run_of_a_rollback_has_the_outcome_of_the_rollback_after_a_detach() {
    for (situation, prepare) in SITUATIONS {
        let mut state = empty_cluster(LEVEL);
        grown(&mut state).unwrap();
        if prepare(&mut state).is_ok() && state.admit(state.volume_id("v").unwrap(), Operation::Detach).is_ok() {
            let forecast = state.check_rollback(&at("v@s"));
            run(&mut state, Detach { name: "v".into() }).unwrap();
            assert_eq!(forecast, roll_back(&mut state), "{situation}");
        }
    }
}

#[test]
fn an_image_of_an_earlier_level_is_deleted_whole_or_not_at_all() {
    for prepare in [replicate, exported] {
        let mut state = empty_cluster(13);
        plain(&mut state).and_then(|()| prepare(&mut state)).and_then(|()| make_image(&mut state)).unwrap();
        state.raise_level(LEVEL);
        let before = state.clone();
        assert_eq!(kind(run(&mut state, DeleteImage { name: "v".into() })), ProblemKind::Conflict);
        assert!(state == before);
    }
}

#[test]
fn the_manual_has_the_table() {
    let name = |condition: &VolumeCondition| {
        let words = format!("{condition:?}")
            .chars()
            .map(|c| if c.is_uppercase() { format!(" {c}") } else { c.into() })
            .collect::<String>();
        words.trim().to_lowercase()
    };
    let mut tables = String::from("\n| condition | meaning |\n| --- | --- |\n");
    for condition in VolumeCondition::ALL {
        tables += &format!("| {} | {} |\n", name(condition), condition.description());
    }
    tables += "\n| a volume cannot be | in these conditions |\n| --- | --- |\n";
    for operation in Operation::ALL {
        let refusing: Vec<_> =
            VolumeCondition::ALL.iter().filter(|it| operation.is_refused_in(**it)).map(name).collect();
        tables += &format!("| {} | {} |\n", operation.participle(), refusing.join(", "));
    }
    let page = include_str!("../../../../docs/reference/volume-operations.md");
    let head = page.split_inclusive("-->\n").next().unwrap();
    compare("../../../../../docs/reference/volume-operations.md", &format!("{head}{tables}"));
}
