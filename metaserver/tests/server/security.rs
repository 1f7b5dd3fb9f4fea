//! A secured group: every route with every kind of caller, a stolen certificate, tokens and the audit log.

use crate::common::*;
use levee_client::{https_client, internal_url};
use levee_proto::api::*;
use levee_trust::{Founder, Key, Keys};
use reqwest::Method;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::task::JoinSet;

/// The changes that only an admin may make, written out here so that moving one to another role takes two edits.
const ADMIN_ONLY: &str = "accept_loss add_member create_join_token create_token enable_security get_token \
    create_project delete_project update_project create_key delete_key rotate_key update_key \
    create_volume_type delete_volume_type set_project_qos set_volume_qos update_volume_type \
    set_volume_type_cold_policy set_volume_type_storage \
    list_audit_records list_tokens recover_epochs remove_disk remove_member remove_node replace_member \
    revoke_certificates revoke_token take_security_step transfer_leadership update_limits update_placement \
    confirm_nodes forget_metadata_backup record_metadata_backup adopt_unknown_volume free_unknown_volume \
    get_target_directory set_portal choose_target claim_for_target release_from_target set_reservations \
    back_up_metadata salvage_volume update_trash_policy post_capacity_limits post_placement";

pub struct Secured {
    founder: Founder,
    _group: Group,
    /// Asks a follower, so that requests are forwarded.
    pub admin: Client,
}

impl Secured {
    pub async fn start() -> Secured {
        let founder = Founder::new().unwrap();
        let group = Group::start_with(3, &PATIENT, Some(&founder)).await;
        let members = async || group.client(0).get::<Members>("/v1/members").await.ok();
        let leader = patiently("electing a leader", members).await.leader;
        Secured { founder, admin: Client { retries: true, ..group.client(leader as usize % 3) }, _group: group }
    }

    pub fn with_token(&self, token: Option<&str>) -> Client {
        Client { http: bearer(&self.founder, token), ..self.admin.clone() }
    }

    async fn user(&self, name: &str, role: Role, seconds: Option<u64>) -> Client {
        let made: CreatedToken = self
            .admin
            .post("/v1/tokens", &CreateToken { name: name.into(), role, project: None, seconds })
            .await
            .unwrap();
        self.with_token(Some(&made.token.0))
    }

    pub fn node(&self, name: &str) -> Client {
        let keys = Keys::new(self.founder.credentials(Principal::Node(name.into()), &[]).unwrap()).unwrap();
        let http = https_client(Duration::from_secs(120), Default::default(), keys.client(None));
        Client { http, url: internal_url(&self.admin.url), retries: true }
    }

    /// Method, path, id and role of all documented operations, and of the other routes that are not public.
    async fn operations(&self) -> Vec<(Method, String, String, Option<Role>)> {
        let mut all = vec![
            (Method::GET, "/metrics".into(), "".into(), Some(Role::Viewer)),
            (Method::GET, "/v1/nodes/9/daemon/v1/status".into(), "".into(), Some(Role::Viewer)),
            (Method::POST, "/v1/nodes/9/daemon/v1/volumes/v/scrub".into(), "".into(), Some(Role::Operator)),
            (Method::POST, "/v1/nodes/9/daemon/v1/disks".into(), "".into(), Some(Role::Admin)),
            (Method::HEAD, "/v1/audit".into(), "".into(), Some(Role::Admin)),
        ];
        all.extend(
            ["append", "vote", "snapshot", "stand", "audit"]
                .map(|to| (Method::POST, format!("/raft/{to}"), "".into(), None)),
        );
        for document in ["/v1/openapi.json", "/v1/openapi-daemons.json"] {
            for (route, methods) in self.admin.get::<Value>(document).await.unwrap()["paths"].as_object().unwrap() {
                let parts: Vec<_> =
                    route.split('/').map(|part| if part.starts_with('{') { "9" } else { part }).collect();
                for (method, operation) in methods.as_object().unwrap() {
                    let id = operation["operationId"].as_str().unwrap();
                    let role = serde_json::from_value(operation["x-role"].clone()).ok();
                    assert_eq!(role == Some(Role::Admin), ADMIN_ONLY.split(' ').any(|listed| listed == id), "{id}");
                    assert!(
                        role != Some(Role::Viewer)
                            || method == "get"
                            || ["forecast_drain", "plan_rebalance"].contains(&id)
                    );
                    all.push((method.to_uppercase().parse().unwrap(), parts.join("/"), id.into(), role));
                }
            }
        }
        all
    }
}

/// Every request also claims to be forwarded for somebody who may do everything.
async fn status(client: &Client, method: &Method, path: &str) -> u16 {
    let request = client.http.request(method.clone(), format!("{}{path}", client.url));
    let request = request.header("levee-forwarded", "10.0.0.1").header("levee-actor", "\"Anyone\"");
    // A stranger's connection is closed after ten seconds, which is less than all routes take together.
    request.header("connection", "close").send().await.unwrap().status().as_u16()
}

fn kind(outcome: Result<Value, Problem>) -> ProblemKind {
    outcome.unwrap_err().kind
}

#[tokio::test]
async fn every_route_with_every_role() {
    let group = Secured::start().await;
    let operations = group.operations().await;
    for role in Role::ALL {
        let user = group.user(&format!("a-{}", role.name()), role, None).await;
        for (method, path, _, needed) in &operations {
            let found = status(&user, method, path).await;
            match needed {
                None => assert_eq!(found, 404, "{method} {path} is on the operators' port"),
                Some(needed) => {
                    assert!(found != 401 && (found == 403) == (role < *needed), "{role:?} {method} {path}: {found}")
                }
            }
        }
    }
    let node = group.node("n1");
    for (method, path, id, needed) in &operations {
        let is_its_own =
            needed.is_none() && !id.is_empty() || ["get_cluster", "list_disks", "set_disk_state"].contains(&&**id);
        assert!(is_its_own || status(&node, method, path).await == 403, "a node may {method} {path}");
    }
}

#[tokio::test]
async fn every_route_without_a_credential() {
    let group = Secured::start().await;
    let (operations, internal) = (group.operations().await, internal_url(&group.admin.url));
    let foreign = Founder::new().unwrap().admin.text().0;
    let mut callers = vec![group.with_token(None), group.with_token(Some(&foreign)), group.with_token(Some("x.y.z"))];
    // Even the admin's token counts only over TLS on the operators' port.
    let elsewhere = [group.admin.url.replace("https", "http"), internal.replace("https", "http"), internal];
    callers.extend(elsewhere.map(|url| Client { url, ..group.admin.clone() }));
    for (method, path, id, needed) in operations {
        let ask = |caller: &Client| {
            let (caller, method, path) = (caller.clone(), method.clone(), path.clone());
            // A member that cannot reach its leader in time cannot tell an unknown token from a new one.
            async move {
                loop {
                    match status(&caller, &method, &path).await {
                        503 => {}
                        found => return found,
                    }
                }
            }
        };
        for found in callers.iter().map(ask).collect::<JoinSet<_>>().join_all().await {
            let is_refused =
                found == 401 || found == 404 && needed.is_none() || found == 400 && id == "issue_certificate";
            assert!(is_refused, "{method} {path}: {found}");
        }
    }
    assert_eq!(group.admin.get::<Page<AuditRecord>>("/v1/audit").await.unwrap().items, []);
}

#[tokio::test]
async fn a_stolen_certificate_speaks_only_for_its_node() {
    use ProblemKind::*;
    let group = Secured::start().await;
    let (honest, thief) = (group.node("n1"), group.node("n2"));
    honest.register(1, 11).await;
    thief.register(2, 22).await;
    group.admin.create("v", 1).await.unwrap();
    let at = group.admin.attach("v", Some("n1")).await.unwrap().attachment.unwrap();
    let open =
        OpenVolume { node: at.node, incarnation: uuid::Uuid::from_u128(11), attachment: at.attachment, fenced: None };
    let path = format!("/v1/volumes/v/open?volume=1&attachment={}", at.attachment);
    assert_eq!(kind(thief.post(&path, &open).await), Fenced);
    assert_eq!(kind(thief.post("/v1/volumes/v/open", &open).await), Invalid);
    honest.post::<Value>(&path, &open).await.unwrap();
    assert_eq!(honest.get::<Vec<SignedGrant>>("/v1/nodes/1/grants").await.unwrap().len(), 1);
    assert_eq!(thief.get::<Vec<SignedGrant>>("/v1/nodes/2/grants?volume=1").await.unwrap(), []);
    for path in ["/v1/nodes/1/grants", "/v1/nodes/1/intent", "/v1/maps/1"] {
        assert_eq!(kind(thief.get(path).await), Forbidden, "{path}");
    }
    assert_eq!(kind(thief.post("/v1/nodes", &node(1, 12)).await), Forbidden);
    assert_eq!(kind(thief.post("/v1/nodes/1/heartbeat", &heartbeat(11)).await), Forbidden);
    assert_eq!(kind(thief.post("/v1/disks/1/state", &json!({ "state": "dead" })).await), Forbidden);
    assert_eq!(kind(thief.post("/v1/disks/2/state", &json!({ "state": "in-service" })).await), Forbidden);
    let key = Key::generate().unwrap().public;
    let certificate = |principal| json!({ "principal": principal, "public_key": key, "hosts": [], "trust": 0 });
    for other in ["node/n1", "meta/1"] {
        assert_eq!(kind(thief.post("/v1/certificates", &certificate(other)).await), Unauthenticated);
    }
    assert_eq!(kind(group.node("n9").post("/v1/certificates", &certificate("node/n9")).await), Unauthenticated);
    for url in ["http://169.254.169.254", "http://a:1/b?", "http://a:1#", "http://u@a:1", "file:///etc"] {
        assert_eq!(
            kind(thief.post("/v1/nodes", &RegisterNode { admin_url: url.into(), ..node(2, 22) }).await),
            Invalid
        );
    }
    let seen = Seen { volume: levee_proto::VolumeId(99), ..Seen::default() };
    assert_eq!(kind(thief.post("/v1/nodes", &RegisterNode { seen, ..node(2, 22) }).await), Unavailable);
    assert_eq!(group.admin.get::<RecoveryInfo>("/v1/recovery").await.unwrap().generation, 0);

    let has_ended = async || honest.get::<Roster>("/v1/roster").await.unwrap().attachments.has_ended(at.attachment);
    assert!(!has_ended().await);
    group.admin.post::<Value>("/v1/volumes/v/detach", &json!({})).await.unwrap();
    assert!(has_ended().await);
    group.admin.post::<Value>("/v1/security/revocations", &json!({ "principal": "node/n2" })).await.unwrap();
    assert_eq!(kind(thief.post("/v1/certificates", &certificate("node/n2")).await), Unauthenticated);
    patiently("the revocation", async || (status(&thief, &Method::GET, "/v1/roster").await == 401).then_some(())).await;
}

#[tokio::test]
async fn tokens_end_and_what_they_did_is_recorded() {
    let group = Secured::start().await;
    group.node("n1").register(1, 11).await;
    let (brief, viewer) = (group.user("brief", Role::Admin, Some(1)).await, group.user("v", Role::Viewer, None).await);
    viewer.create("a", 1).await.unwrap_err();
    group.admin.create("a", 1).await.unwrap();
    group.admin.create("a", 1).await.unwrap_err();
    // A target's steps are left out, unless the caller may not take them.
    for step in ["claim", "release"] {
        group.admin.post::<Value>(&format!("/v1/volumes/a/target/{step}"), &json!({})).await.unwrap_err();
    }
    viewer.post::<Value>("/v1/volumes/a/target/claim", &json!({})).await.unwrap_err();
    group.admin.delete("/v1/tokens/v").await.unwrap();
    for ended in [brief, viewer] {
        patiently("the end", async || (status(&ended, &Method::GET, "/v1/session").await == 401).then_some(())).await;
    }
    let records = group.admin.get::<Page<AuditRecord>>("/v1/audit?after=2").await.unwrap().items;
    let line = |r: &AuditRecord| format!("{} {} {} {:?}", r.request.who, r.request.method, r.request.path, r.result);
    let expected = [
        "token/v POST /v1/volumes Denied",
        "token/admin POST /v1/volumes Done",
        "token/admin POST /v1/volumes Failed",
        "token/v POST /v1/volumes/a/target/claim Denied",
        "token/admin DELETE /v1/tokens/v Done",
    ];
    assert_eq!(records.iter().map(line).collect::<Vec<_>>(), expected);
    assert!(records[1].request.body.contains(r#""name":"a""#) && records[1].request.from == "127.0.0.1");
    for path in ["volumes/..%2Fdisks", "volumes/%2E%2E%2Fdisks", "volumes/v%3F"] {
        assert_eq!(status(&group.admin, &Method::POST, &format!("/v1/nodes/1/daemon/v1/{path}")).await, 400, "{path}");
    }
}

#[tokio::test]
async fn web_pages_cannot_use_even_an_open_cluster() {
    let group = Group::start(1, &["--api-names", "levee.example"]).await;
    let url = &group.members[0].url;
    for (name, value, expected) in [
        ("content-type", "text/plain", 404),
        ("origin", "https://other.example", 403),
        ("origin", "null", 403),
        ("host", "rebound.example", 421),
        ("host", "levee.example:443", 404),
        ("origin", url, 404),
    ] {
        let answer = group.http.post(format!("{url}/v1/volumes/v/detach")).header(name, value).send().await.unwrap();
        assert_eq!(answer.status(), expected, "{name}: {value}");
    }
}
