use crate::certificate::{der, nearest_valid_time, roots};
use crate::tls::{ClientCertificate, to_meta_servers};
use crate::*;
use levee_proto::api::{CERTIFICATE_LIFE_MS, Grant, Principal, SecurityStage, Trust};
use levee_proto::{Epoch, Era, NodeId, VolumeId};
use rustls::pki_types::UnixTime;
use rustls::{ClientConfig, ClientConnection, Connection, ServerConnection};
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

fn node(name: &str) -> Principal {
    Principal::Node(name.into())
}

fn keys(founder: &Founder, principal: Principal) -> Keys {
    Keys::new(founder.credentials(principal, &["localhost".into()]).unwrap()).unwrap()
}

/// Whom the server sees, if the handshake succeeds.
fn shake(client: ClientConfig, server: &Keys, asks: ClientCertificate) -> Option<Option<Principal>> {
    let client = ClientConnection::new(client.into(), "anywhere".try_into().unwrap()).unwrap();
    let mut ends: [Connection; 2] =
        [client.into(), ServerConnection::new(server.server(asks).unwrap().into()).unwrap().into()];
    for from in [0, 1, 0] {
        let mut bytes = Vec::new();
        ends[from].write_tls(&mut bytes).unwrap();
        ends[1 - from].read_tls(&mut &bytes[..]).unwrap();
        ends[1 - from].process_new_packets().ok()?;
    }
    Some(server.peer(&ends[1]).map(|peer| peer.principal))
}

#[test]
fn handshakes_succeed_only_with_the_expected_daemon_of_the_same_cluster() {
    use ClientCertificate::*;
    let (ours, theirs) = (Founder::new().unwrap(), Founder::new().unwrap());
    let (meta, a, b) = (keys(&ours, Principal::Meta(1)), keys(&ours, node("A_1.x")), keys(&ours, node("b")));
    assert_eq!(shake(a.client(None), &meta, Optional), Some(Some(node("A_1.x"))));
    assert_eq!(shake(a.client(Some(node("b"))), &b, Required), Some(Some(node("A_1.x"))));
    assert_eq!(shake(a.client(Some(node("c"))), &b, Required), None);
    assert_eq!(shake(a.client(None), &b, Required), None, "a node poses as a meta server");
    let pinned = || to_meta_servers(vec![ours.admin.authority.clone()]);
    assert_eq!(shake(pinned(), &meta, Optional), Some(None));
    assert_eq!(shake(pinned(), &meta, Required), None);
    // The impostor sends our authority's certificate along with its own.
    let impostor = Credentials { trust: meta.trust().clone(), ..keys(&theirs, Principal::Meta(1)).credentials };
    let impostor = Keys::new(impostor).unwrap();
    assert_eq!(shake(pinned(), &impostor, NotAsked), None);
    assert_eq!(shake(impostor.client(None), &meta, Optional), None);
}

#[test]
fn a_clock_is_read_at_any_time_but_only_from_the_expected_daemon() {
    let (ours, theirs) = (Founder::new().unwrap(), Founder::new().unwrap());
    let (meta, a) = (keys(&ours, Principal::Meta(1)), keys(&ours, node("a")));
    let certificate = der(&a.credentials.certificate).unwrap();
    for seconds in [0, 1 << 33] {
        let wrong = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        let verify = |now| Peer::verify(&certificate, &roots(&a.trust().authorities).unwrap(), now).is_ok();
        assert!(!verify(wrong) && verify(nearest_valid_time(&certificate, wrong)));
    }
    let reads = |name, server| shake(meta.clock_client(node(name)), server, ClientCertificate::NotAsked).is_some();
    let impostor = Credentials { trust: a.trust().clone(), ..keys(&theirs, node("a")).credentials };
    let impostor = Keys::new(impostor).unwrap();
    assert!(reads("a", &a) && !reads("b", &a) && !reads("a", &impostor));
}

#[test]
fn certificates_are_renewed_expire_and_can_be_revoked() {
    let founder = Founder::new().unwrap();
    let mut trust = keys(&founder, node("a")).trust().clone();
    let now_ms = UnixTime::now().as_secs() * 1000;
    let issued = |days: u64| {
        let new = Credentials::issue(&founder.founding.key, trust.clone(), node("a"), &[], now_ms - days * 86_400_000);
        Keys::new(Credentials { confirmed: 1, ..new.unwrap() }).unwrap()
    };
    let (young, old) = (issued(29), issued(31));
    assert!(!young.is_due() && old.is_due());
    let later = UnixTime::since_unix_epoch(Duration::from_millis(now_ms + 2 * CERTIFICATE_LIFE_MS));
    assert!(
        Peer::verify(&der(&young.credentials.certificate).unwrap(), &roots(&trust.authorities).unwrap(), later)
            .is_err()
    );
    trust.revoked.insert(node("a"), old.myself().unwrap().serial);
    assert!(old.myself().unwrap().check(&trust).is_err() && young.myself().unwrap().check(&trust).is_ok());
}

#[test]
fn a_changed_or_foreign_grant_is_not_believed() {
    let ((authority, key), (other, _)) = (Signer::generate().unwrap(), Signer::generate().unwrap());
    let [trust, foreign] = [authority, other].map(|authority| Trust::first(authority, SecurityStage::Enforced));
    let grant = Grant {
        node: NodeId(1),
        volume: VolumeId(2),
        attachment: 3,
        era: Era::default(),
        epoch: Epoch(4),
        last: Default::default(),
        reads: vec![],
    };
    let text = Signer::new(&key).unwrap().grant(&grant).unwrap().text.0.into_bytes();
    assert_eq!((verify_grant(&text, &trust), verify_grant(&text, &foreign)), (Some(grant), None));
    for at in 0..text.len() {
        let mut changed = text.clone();
        changed[at] ^= 1;
        assert_eq!(verify_grant(&changed, &trust), None);
    }
}

#[test]
fn credentials_are_kept_private_and_never_go_back() {
    let (dir, founder) = (tempfile::tempdir().unwrap(), Founder::new().unwrap());
    let (keyring, credentials) = (Keyring::open(dir.path()).unwrap(), keys(&founder, node("a")).credentials);
    assert!(credentials.founding.is_none() && !format!("{credentials:?}").contains("PRIVATE"));
    keyring.install(credentials.clone()).unwrap();
    keyring.follow(&Trust { stage: SecurityStage::Preparing, ..credentials.trust }).unwrap();
    assert_eq!(Keyring::open(dir.path()).unwrap().stage(), SecurityStage::Enforced);
    assert_eq!(dir.path().join("credentials.json").metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(Token::parse(&founder.admin.text().0), Some(founder.admin));
}

#[test]
fn credentials_and_tokens_of_a_newer_release_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("credentials.json");
    let text = Founder::new().unwrap().credentials(Principal::Meta(1), &[]).unwrap().text().0;
    let refused = |error: Error| {
        let message = error.to_string();
        assert!(message.contains("credentials.json was written by a newer Levee"), "{message}");
        assert!(!message.contains("remove"), "{message}");
    };
    for newer in [text.replace("\"format\": 1", "\"format\": 2"), text.replace("enforced", "strict")] {
        std::fs::write(&path, newer).unwrap();
        refused(Credentials::load(dir.path()).unwrap_err());
        refused(Seed::load(&path).err().unwrap());
    }
    std::fs::write(&path, "levee2_abc").unwrap();
    refused(Seed::load(&path).err().unwrap());

    // 0.2.0 wrote no version.
    std::fs::write(&path, text.replace("\"format\": 1,", "")).unwrap();
    assert_eq!(Credentials::load(dir.path()).unwrap().unwrap().text().0, text);
}
