//! The `certs` section: the source of the webhook's certificates.

use serde::Deserialize;

/// The `certs` section.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Certs {
    #[serde(default)]
    pub mode: CertsMode,
    /// The Secret in Belay's namespace that stores the CA in `auto` mode. Belay creates it.
    #[serde(default)]
    pub secret_name: String,
    /// If true, cert-manager's cainjector writes the `caBundle` of the webhook configurations instead of Belay. Only
    /// valid in `certManager` mode.
    #[serde(default)]
    pub ca_injector: bool,
    /// DNS names that the API server uses to call the webhook.
    pub dns_names: Vec<String>,
}

/// The source of the certificates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum CertsMode {
    /// Belay manages a CA, and each replica signs its own serving certificate.
    #[default]
    Auto,
    /// Mounted files that cert-manager manages.
    CertManager,
    /// Mounted files from a Secret that the user manages.
    ExistingSecret,
}

impl Certs {
    /// Validates the section. The error is the invalid key and the problem.
    pub(super) fn check(&self) -> Result<(), (&'static str, String)> {
        if self.dns_names.is_empty() {
            let problem = "must list at least one name, such as belay-webhook.belay-system.svc";
            return Err(("certs.dnsNames", problem.to_owned()));
        }

        if self.mode == CertsMode::Auto && self.secret_name.is_empty() {
            let problem = "is required when certs.mode is auto: set it to the name of the Secret in which Belay \
                           stores its CA, such as belay-ca";
            return Err(("certs.secretName", problem.to_owned()));
        }
        if self.mode != CertsMode::Auto && !self.secret_name.is_empty() {
            let problem = "is only used when certs.mode is auto, to store the CA that Belay generates: remove it";
            return Err(("certs.secretName", problem.to_owned()));
        }

        if self.ca_injector && self.mode != CertsMode::CertManager {
            let problem =
                "requires certs.mode certManager; in other modes nothing would write the caBundle";
            return Err(("certs.caInjector", problem.to_owned()));
        }
        Ok(())
    }
}
