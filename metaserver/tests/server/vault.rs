//! Names of transit keys and redirects, against mocks of Vault.

use crate::common::*;
use axum::extract::Path;
use axum::http::{HeaderMap, Uri};
use axum::response::Redirect;
use axum::{Json, Router, routing::post};
use levee_proto::api::*;
use levee_trust::tls::ClientCertificate;
use levee_trust::{Founder, Keyring, WrappingKey};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use tokio::net::TcpListener;
use tokio::sync::watch;

const KEY: &str = "/v1/projects/default/key";

/// `VERB/KEY` of each request.
type Calls = Arc<Mutex<Vec<String>>>;

fn ciphertext(plaintext: &str) -> String {
    format!("vault:v1:a/{}", plaintext.chars().rev().collect::<String>())
}

fn active(calls: Calls) -> Router {
    let handle = move |Path(call): Path<String>, headers: HeaderMap, Json(body): Json<Value>| async move {
        assert_eq!(headers["authorization"], "Bearer hvs.test");
        calls.lock().unwrap().push(call);
        let decrypt = |text: &str| text.strip_prefix("vault:v1:a/").unwrap().chars().rev().collect::<String>();
        let (plain, wrapped) = (body["ciphertext"].as_str().map(decrypt), body["plaintext"].as_str().map(ciphertext));
        Json(json!({ "data": { "plaintext": plain, "ciphertext": wrapped } }))
    };
    Router::new().route("/v1/transit/{*call}", post(handle))
}

/// With an empty origin it redirects to itself.
fn standby(origin: &str) -> Router {
    let origin = origin.to_string();
    Router::new().fallback(move |uri: Uri| std::future::ready(Redirect::temporary(&format!("{origin}{}", uri.path()))))
}

/// Returns the origin. It uses TLS if there is a keyring.
async fn serve(router: Router, keyring: Option<&Keyring>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let origin = format!("{}://{}", keyring.map_or("http", |_| "https"), listener.local_addr().unwrap());
    let keyring = keyring.cloned().unwrap_or_default();
    tokio::spawn(async move {
        let (_stop, stopping) = watch::channel(false);
        levee_listener::serve(listener, router, keyring, ClientCertificate::NotAsked, stopping).await;
    });
    origin
}

#[tokio::test]
async fn transit_keys_are_named_after_the_cluster_and_only_safe_redirects_are_followed() {
    let (dir, calls) = (tempfile::tempdir().unwrap(), Calls::default());
    let keyring = Keyring::open(dir.path()).unwrap();
    let credentials = Founder::new().unwrap().credentials(Principal::Meta(1), &["127.0.0.1".into()]).unwrap();
    let (ca, token) = (dir.path().join("ca"), dir.path().join("token"));
    std::fs::write(&ca, &credentials.trust.authorities[0].certificate).unwrap();
    std::fs::write(&token, "hvs.test").unwrap();
    keyring.install(credentials).unwrap();
    let (plain, tls) = (serve(active(calls.clone()), None).await, serve(active(calls.clone()), Some(&keyring)).await);
    let standbys = [
        ("plain", serve(standby(&plain), None).await),
        ("tls", serve(standby(&tls), Some(&keyring)).await),
        ("downgrade", serve(standby(&plain), Some(&keyring)).await),
        ("by-name", serve(standby(&plain.replace("127.0.0.1", "localhost")), None).await),
        ("loop", serve(standby(""), None).await),
    ];
    let mut options =
        standbys.map(|(name, origin)| format!("--key-provider={name}=vault:{origin}/v1/transit")).to_vec();
    options.extend([format!("--vault-ca-file={}", ca.display()), format!("--vault-token-file={}", token.display())]);
    let group = Group::start(1, &options.iter().map(String::as_str).collect::<Vec<_>>()).await;
    let c = group.client(0);
    c.register(1, 11).await;
    let create = async |provider| c.post::<KeyInfo>(KEY, &json!({ "provider": provider })).await;

    for (provider, why) in [("downgrade", "is refused"), ("by-name", "is refused"), ("loop", "redirects more than")] {
        let problem = create(provider).await.unwrap_err();
        assert!(problem.detail.contains(why), "{problem:?}");
    }
    assert!(calls.lock().unwrap().is_empty());
    assert_unwraps_key_of_0_2_0(&group).await;
    assert_eq!(std::mem::take(&mut *calls.lock().unwrap()), ["decrypt/levee-default"]);

    let cluster = c.get::<ClusterInfo>("/v1/cluster").await.unwrap().cluster;
    for provider in ["plain", "tls"] {
        create(provider).await.unwrap();
        c.delete(KEY).await.unwrap();
    }
    let calls = calls.lock().unwrap();
    assert!(calls.len() >= 4 && calls.iter().all(|call| call.ends_with(&format!("crypt/levee-{cluster}-default"))));
}

/// No request stores a key in that form any more, so the test asks for a confirmation, as a leader does.
async fn assert_unwraps_key_of_0_2_0(group: &Group) {
    use base64::prelude::{BASE64_STANDARD, Engine};
    let plain = WrappingKey::generate();
    let wrapped = ciphertext(&BASE64_STANDARD.encode(&plain.text().0));
    let key = json!({ "fingerprint": plain.fingerprint(), "provider": "plain", "wrapped": wrapped });
    let request = group.http.post(format!("{}/raft/keys/confirm", group.members[0].url)).header("levee-member", 1);
    let response = request.json(&json!({ "project": "default", "key": key })).send().await.unwrap();
    assert_eq!(response.text().await.unwrap(), r#"{"Ok":null}"#);
}
