//! The `console_oidc_*` settings in validated form.

use super::GatewayConfig;
use reqwest::Url;
use std::path::PathBuf;
use ullage_model::ids::AccountId;
use ullage_model::text;
use ullage_transport::secret_file;
use zeroize::Zeroizing;

const DEFAULT_SCOPES: [&str; 2] = ["profile", "email"];
/// A sign-in tries the roles one after another.
const ROLES_MAX: usize = 64;

/// How the console signs people in with OpenID Connect.
#[derive(Clone, Debug)]
pub struct SingleSignOn {
    /// Without a trailing slash.
    pub issuer: String,
    pub(crate) client_id: String,
    client_secret_file: Option<PathBuf>,
    /// Exactly as configured, because providers compare it as a string.
    pub redirect_url: String,
    /// Includes `openid`.
    pub(crate) scopes: Vec<String>,
    /// Names and values of claims, any one of which gives the root user's permissions.
    pub root_claims: Vec<(String, String)>,
    pub roles: Vec<RoleArn>,
}

#[derive(Clone, Debug)]
pub struct RoleArn {
    pub text: String,
    pub account: AccountId,
    pub name: String,
}

impl SingleSignOn {
    /// Returns `None` if single sign-on is not configured. An error names the invalid setting.
    pub fn of(config: &GatewayConfig) -> Result<Option<Self>, String> {
        let root_claims = entries(&config.console_oidc_root_claims).map(root_claim);
        let root_claims = root_claims.collect::<Result<Vec<_>, _>>()?;
        check_not_split(&root_claims)?;
        let roles = entries(&config.console_oidc_roles).map(role_arn);
        let roles = roles.collect::<Result<Vec<_>, _>>()?;
        let admits_nobody = root_claims.is_empty() && roles.is_empty();
        let required = [
            ("console_oidc_issuer", &config.console_oidc_issuer),
            ("console_oidc_client_id", &config.console_oidc_client_id),
            ("console_oidc_redirect_url", &config.console_oidc_redirect_url),
        ]
        .map(|(name, value)| {
            let value = value.as_deref().map(str::trim).filter(|it| !it.is_empty());
            value.ok_or_else(|| format!("single sign-on for the console requires the setting {name}"))
        });
        if admits_nobody && required.iter().all(Result::is_err) {
            return Ok(None);
        }
        let [issuer, client_id, redirect_url] = required;
        let (issuer, client_id, redirect_url) = (issuer?.trim_end_matches('/'), client_id?, redirect_url?);
        if !entries(&config.oidc_issuers).any(|url| url.trim_end_matches('/') == issuer) {
            return Err(format!(
                "console_oidc_issuer is {issuer}: add that URL to oidc_issuers"
            ));
        }
        check_redirect_url(redirect_url)?;
        if admits_nobody {
            return Err(
                "single sign-on would reject every user: set console_oidc_root_claims or console_oidc_roles"
                    .to_owned(),
            );
        }
        if roles.len() > ROLES_MAX {
            return Err(format!("console_oidc_roles must list at most {ROLES_MAX} roles"));
        }
        Ok(Some(Self {
            issuer: issuer.to_owned(),
            client_id: client_id.to_owned(),
            client_secret_file: config.console_oidc_client_secret_file.clone(),
            redirect_url: redirect_url.to_owned(),
            scopes: scopes(&config.console_oidc_scopes),
            root_claims,
            roles,
        }))
    }

    /// Reads the client secret from its file. Returns `None` for a public client.
    pub(crate) fn client_secret(&self) -> Result<Option<Zeroizing<String>>, String> {
        let Some(path) = &self.client_secret_file else {
            return Ok(None);
        };
        let content =
            secret_file::read(path).map_err(|error| format!("console_oidc_client_secret_file: {error}"))?;
        match text::trimmed(&content) {
            "" => Err(format!(
                "console_oidc_client_secret_file: {} is empty",
                path.display()
            )),
            secret => Ok(Some(secret.to_owned().into())),
        }
    }

    /// Returns a digest of the settings that decide who may sign in.
    pub fn digest(&self) -> String {
        let roles: Vec<&str> = self.roles.iter().map(|role| role.text.as_str()).collect();
        let settings = serde_json::json!([self.issuer, self.client_id, self.root_claims, roles]);
        blake3::hash(settings.to_string().as_bytes()).to_string()
    }
}

fn entries(list: &[String]) -> impl Iterator<Item = &str> {
    list.iter().map(|it| it.trim()).filter(|it| !it.is_empty())
}

fn scopes(configured: &[String]) -> Vec<String> {
    let mut scopes: Vec<&str> = entries(configured).flat_map(str::split_whitespace).collect();
    if scopes.is_empty() {
        scopes.extend(DEFAULT_SCOPES);
    }
    if !scopes.contains(&"openid") {
        scopes.insert(0, "openid");
    }
    scopes.into_iter().map(str::to_owned).collect()
}

fn root_claim(entry: &str) -> Result<(String, String), String> {
    entry
        .split_once('=')
        .map(|(claim, value)| (claim.trim().to_owned(), value.trim().to_owned()))
        .filter(|(claim, value)| !claim.is_empty() && !value.is_empty())
        .ok_or_else(|| {
            format!("console_oidc_root_claims: {entry:?} is invalid: use CLAIM=VALUE, such as groups=storage-admins")
        })
}

/// Flags and variables are split at commas, which would turn each part of an LDAP DN into a rule of its own.
fn check_not_split(claims: &[(String, String)]) -> Result<(), String> {
    let is_dn_attribute =
        |name: &str| ["c", "cn", "dc", "l", "o", "ou", "st"].contains(&&*name.to_ascii_lowercase());
    match claims
        .windows(2)
        .find(|pair| pair[0].1.contains('=') && is_dn_attribute(&pair[1].0))
    {
        Some(pair) => Err(format!(
            "console_oidc_root_claims: {:?} looks like an LDAP DN that was split at its commas: set it in the TOML file, or have the provider send plain group names",
            pair[0].1
        )),
        None => Ok(()),
    }
}

fn role_arn(entry: &str) -> Result<RoleArn, String> {
    let parse = || {
        let (account, path) = entry.strip_prefix("arn:aws:iam::")?.split_once(":role/")?;
        Some(RoleArn {
            text: entry.to_owned(),
            account: AccountId::parse(account)?,
            name: path
                .rsplit('/')
                .next()
                .filter(|name| !name.is_empty())?
                .to_owned(),
        })
    };
    parse().ok_or_else(|| {
        format!("console_oidc_roles: {entry:?} is invalid: use a role's ARN, such as arn:aws:iam::000000000000:role/analysts")
    })
}

fn check_redirect_url(text: &str) -> Result<(), String> {
    let is_web_url = Url::parse(text).is_ok_and(|url| matches!(url.scheme(), "http" | "https"));
    if is_web_url && text.ends_with("/console/") && !text.contains(['?', '#']) {
        return Ok(());
    }
    Err(format!(
        "console_oidc_redirect_url: {text:?} is invalid: use the console's URL with its final slash, such as https://ullage.example.com/console/"
    ))
}

#[cfg(test)]
mod tests {
    use super::{check_not_split, root_claim};

    #[test]
    fn rejects_a_distinguished_name_that_was_split_into_rules() {
        let check = |entries: [&str; 2]| check_not_split(&entries.map(|entry| root_claim(entry).unwrap()));
        assert!(check(["groups=cn=admins", "OU=IT"]).is_err());
        assert!(check(["groups=cn=admins,ou=IT", "groups=cn=ops,ou=IT"]).is_ok());
    }
}
