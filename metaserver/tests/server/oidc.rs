//! Tokens of an OpenID Connect provider that the test plays.

use crate::common::*;
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use jsonwebtoken::get_current_timestamp;
use levee_proto::api::{ProblemKind, Role, Session};
use levee_trust::Founder;
use rcgen::KeyPair;
use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use serde_json::{Value, json};

fn claims() -> Value {
    let groups = ["levee-viewer", "levee-operator", "admin"];
    let expires = get_current_timestamp() + 3600;
    json!({ "iss": "https://id.example", "aud": "levee", "sub": "zoë", "exp": expires, "groups": groups })
}

fn token<S: AsRef<[u8]>>(algorithm: &str, claims: &Value, sign: impl FnOnce(&[u8]) -> S) -> String {
    let message = [&json!({ "alg": algorithm }), claims].map(|part| BASE64.encode(part.to_string())).join(".");
    format!("{message}.{}", BASE64.encode(sign(message.as_bytes())))
}

fn signed(key: &KeyPair, claims: &Value) -> String {
    let random = SystemRandom::new();
    let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &key.serialize_der(), &random).unwrap();
    token("ES256", claims, |message| key.sign(&random, message).unwrap())
}

fn jwk(key: &KeyPair) -> Value {
    let (x, y) = key.public_key_raw()[1..].split_at(32);
    json!({ "kty": "EC", "crv": "P-256", "x": BASE64.encode(x), "y": BASE64.encode(y) })
}

fn wrong_tokens(key: &KeyPair) -> Vec<String> {
    let changes =
        json!({ "iss": "other", "aud": "other", "exp": 1, "nbf": u32::MAX, "groups": ["admin"], "sub": null });
    let changed = |(name, value): (&String, &Value)| {
        let mut claims = claims();
        claims[name] = value.clone();
        signed(key, &claims)
    };
    let others = [
        signed(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(), &claims()),
        token("HS256", &claims(), |message| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key.public_key_raw()), message)
        }),
        token("none", &claims(), |_| []),
    ];
    changes.as_object().unwrap().iter().map(changed).chain(others).collect()
}

async fn roles_in_projects(admin: &Client, founder: &Founder, key: &KeyPair) {
    admin.post::<Value>("/v1/projects", &json!({ "name": "a" })).await.unwrap();
    for (groups, query, expected) in [
        (["levee-viewer:a", "levee-operator:a"], "", Some((Role::Operator, Some("a")))),
        (["levee-viewer", "levee-operator:a"], "", Some((Role::Viewer, None))),
        (["levee-viewer", "levee-operator:a"], "project=a", Some((Role::Operator, Some("a")))),
        (["levee-viewer:a", "levee-operator:default"], "project=a", Some((Role::Viewer, Some("a")))),
        (["levee-viewer:a", "levee-operator:default"], "", None),
        (["levee-admin:a", "levee-operator:"], "", None),
        (["levee-operator:a", ""], "project=default", None),
        (["levee-operator:absent", ""], "", None),
    ] {
        let mut claims = claims();
        claims["groups"] = json!(groups);
        let user = Client { http: bearer(founder, Some(&signed(key, &claims))), ..admin.clone() };
        let found = user.get::<Session>(&format!("/v1/session?{query}")).await.ok();
        assert_eq!(found.as_ref().map(|found| (found.role, found.project.as_deref())), expected, "{groups:?}");
    }
}

#[tokio::test]
async fn only_valid_tokens_of_the_provider_are_accepted() {
    let (key, file, founder) = (
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        tempfile::NamedTempFile::new().unwrap(),
        Founder::new().unwrap(),
    );
    // The tokens have no `kid`, and their key is neither the first nor the last.
    let other = || jwk(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
    let rsa = json!({ "kty": "RSA", "kid": "rsa", "n": BASE64.encode([0xff; 256]), "e": "AQAB" });
    let set = json!({ "keys": [rsa, other(), jwk(&key), other()] }).to_string();
    std::fs::write(&file, &set).unwrap();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/keys", listener.local_addr().unwrap());
    tokio::spawn(
        axum::serve(listener, axum::Router::new().fallback(move || std::future::ready(set.clone()))).into_future(),
    );
    for source in [file.path().to_str().unwrap(), &url] {
        let options = ["--oidc-issuer", "https://id.example", "--oidc-audience", "levee", "--oidc-jwks", source];
        let group = Group::start_with(1, &options, Some(&founder)).await;
        let session = async |token: &str| {
            Client { http: bearer(&founder, Some(token)), ..group.client(0) }.get::<Session>("/v1/session").await
        };
        let found = patiently("loading the keys", async || session(&signed(&key, &claims())).await.ok()).await;
        assert_eq!(found, Session { name: "oidc/zoë".into(), role: Role::Operator, project: None });
        roles_in_projects(&group.client(0), &founder, &key).await;
        for token in wrong_tokens(&key) {
            assert_eq!(session(&token).await.unwrap_err().kind, ProblemKind::Unauthenticated, "{token}");
        }
    }
}
