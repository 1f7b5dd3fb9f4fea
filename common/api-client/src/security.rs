//! Requests about tokens, certificates and the audit log.

use super::{MetaClient, Result};
use levee_proto::api::*;
use reqwest::Method;

impl MetaClient {
    pub async fn session(&self) -> Result<Session> {
        self.call(Method::GET, "/v1/session", None::<&()>).await
    }

    pub async fn create_token(&self, request: &CreateToken) -> Result<CreatedToken> {
        self.call(Method::POST, "/v1/tokens", Some(request)).await
    }

    pub async fn tokens(&self) -> Result<Vec<TokenInfo>> {
        self.list("/v1/tokens").await
    }

    pub async fn revoke_token(&self, name: &str) -> Result<()> {
        self.send_noting(Method::DELETE, &format!("/v1/tokens/{name}"), None::<&()>, &mut false).await.map(|_| ())
    }

    pub async fn join_token(&self, principal: Principal, seconds: Option<u64>) -> Result<JoinToken> {
        self.call(Method::POST, "/v1/join-tokens", Some(&CreateJoinToken { principal, seconds })).await
    }

    pub async fn audit(&self, after: Option<u64>) -> Result<Vec<AuditRecord>> {
        self.list_after("/v1/audit", "", after.map(|seq| seq.to_string())).await
    }

    pub async fn security(&self) -> Result<SecurityInfo> {
        self.call(Method::GET, "/v1/security", None::<&()>).await
    }

    /// Whether a cluster that has answered this client refuses callers without a credential.
    pub async fn is_secured(&self) -> Result<bool> {
        Ok(self.has_token && self.security().await?.stage == SecurityStage::Enforced)
    }

    pub async fn enable_security(&self, admin_hash: String) -> Result<SecurityInfo> {
        self.call(Method::POST, "/v1/security", Some(&EnableSecurity { admin_hash })).await
    }

    pub async fn take_step(&self, step: SecurityStep, force: bool) -> Result<SecurityInfo> {
        self.call(Method::POST, "/v1/security/steps", Some(&TakeStep { step, force })).await
    }

    pub async fn revoke_certificates(&self, principal: Principal) -> Result<SecurityInfo> {
        self.call(Method::POST, "/v1/security/revocations", Some(&RevokeCertificates { principal })).await
    }
}
