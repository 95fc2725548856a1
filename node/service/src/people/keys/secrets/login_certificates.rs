//! The certificates by which saved logins know their cluster.
//!
//! They are derived for each handshake from this node's own record. So a node serves them without a majority, and a
//! replaced secret counts at once.

use kepler_api::LoginCertificate;
use kepler_base::config::Certificate;
use kepler_records::keys::LoginSecrets;
use kepler_types::record::Singleton;

use super::Secrets;
use crate::{ReadError, WriteError, random};

impl Secrets {
    /// The certificate for a new login. The first call draws its secret; of two at once, one wins.
    pub async fn issue_login_certificate(&self) -> Result<LoginCertificate, WriteError> {
        let mut secrets = self.login_secrets().await?;
        if secrets.is_empty() {
            let drawn = LoginSecrets(vec![self.seal(&random::bytes::<32>()?).await?.into()]);
            let keep_first = move |stored: Option<LoginSecrets>| Ok(stored.or_else(|| Some(drawn.clone())));
            self.procedures.update(Singleton, keep_first).await?;
            secrets = self.login_secrets().await?;
        }
        let missing =
            || WriteError::NotReady("the secret of the logins' certificate was not found".to_owned());
        Ok(pin_of(&Certificate::derive(secrets.first().ok_or_else(missing)?)))
    }

    /// Replaces all certificates by a new one, which it returns.
    pub(crate) async fn replace_login_certificate(&self) -> Result<LoginCertificate, WriteError> {
        let secret = random::bytes::<32>()?;
        let drawn = LoginSecrets(vec![self.seal(&secret).await?.into()]);
        self.procedures.change(Singleton, move |_: Option<LoginSecrets>| Some(drawn.clone())).await?;
        Ok(pin_of(&Certificate::derive(&secret)))
    }

    /// The certificate that a client asks for with this ALPN name; `None` if it is not this cluster's.
    pub async fn login_certificate(&self, protocol: &[u8]) -> Result<Option<Certificate>, ReadError> {
        let secrets = self.login_secrets().await?;
        Ok(secrets.iter().map(Certificate::derive).find(|derived| pin_of(derived).protocol() == protocol))
    }

    /// The decrypted secrets, in the order of their record.
    pub(crate) async fn login_secrets(&self) -> Result<Vec<[u8; 32]>, ReadError> {
        let stored = self.records.get_local_first::<LoginSecrets>(&Singleton).await?;
        let mut secrets = Vec::new();
        for sealed in stored.map(|stored| stored.value.0).unwrap_or_default() {
            let secret = self.unseal(&sealed).await?;
            let secret = <[u8; 32]>::try_from(secret.as_slice());
            secrets.push(secret.map_err(|error| ReadError::Store(error.into()))?);
        }
        Ok(secrets)
    }

    /// Makes the logins of a backed-up cluster accept this one.
    pub(crate) async fn restore_login_secrets(&self, secrets: &[[u8; 32]]) -> Result<(), WriteError> {
        let present = self.login_secrets().await?;
        let mut restored = Vec::new();
        for secret in secrets {
            if !present.contains(secret) {
                restored.push(self.seal(secret).await?.into());
            }
        }
        if restored.is_empty() {
            return Ok(());
        }
        let add =
            move |stored: Option<LoginSecrets>| Ok(Some(stored.unwrap_or_default().with_restored(&restored)));
        self.procedures.update(Singleton, add).await
    }
}

fn pin_of(certificate: &Certificate) -> LoginCertificate {
    LoginCertificate { public_key: hex::encode(certificate.der()) }
}
