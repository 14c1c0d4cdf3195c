//! The TLS settings of a store in etcd: those of its URL, completed by the variables of `etcdctl`.

use leasehold_core::{Error, Result};

use crate::url::parameters::Parameters;

const SKIP_VERIFY: &str = "ETCDCTL_INSECURE_SKIP_TLS_VERIFY";

/// The files of connections that use TLS.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TlsFiles {
    /// `None` selects the certificate authorities of the system.
    pub(super) ca: Option<String>,
    /// The certificate of the client, and its private key.
    pub(super) identity: Option<(String, String)>,
}

impl TlsFiles {
    /// Returns `None` if connections to `members` use no TLS. `variable` reads the environment.
    pub(super) fn select(
        parameters: &mut Parameters,
        members: &[&str],
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Option<Self>> {
        let ca = parameters.text("ca");
        let identity = pair(["cert", "key"], |name| parameters.text(name))?;
        let flag = parameters.flag("tls")?;
        let in_url = if ca.is_some() || identity.is_some() { Some(true) } else { flag };
        // As in `etcdctl`, the scheme of an endpoint decides before the other variables do.
        let endpoints = variable("ETCDCTL_ENDPOINTS").unwrap_or_default();
        let in_environment = || {
            ["ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY"].into_iter().any(|name| variable(name).is_some())
                || variable("ETCDCTL_INSECURE_TRANSPORT").is_some_and(|text| !is_true(&text))
        };
        if !in_url.or_else(|| uses_https(&endpoints, members)).unwrap_or_else(in_environment) {
            return Ok(None);
        }
        if variable(SKIP_VERIFY).is_some_and(|text| is_true(&text)) {
            return Err(Error::invalid_input(format!(
                "{SKIP_VERIFY} is set, but not supported; remove it, and name the certificate authority in ETCDCTL_CACERT"
            )));
        }
        let identity = match identity {
            None => pair(["ETCDCTL_CERT", "ETCDCTL_KEY"], &variable)?,
            identity => identity,
        };
        Ok(Some(Self { ca: ca.or_else(|| variable("ETCDCTL_CACERT")), identity }))
    }
}

/// Returns two settings that belong together, or `None` if neither is set.
fn pair(
    [first, second]: [&str; 2],
    mut get: impl FnMut(&str) -> Option<String>,
) -> Result<Option<(String, String)>> {
    match (get(first), get(second)) {
        (Some(_), None) | (None, Some(_)) => {
            Err(Error::invalid_input(format!("{first} and {second} belong together; set both")))
        }
        (first, second) => Ok(first.zip(second)),
    }
}

/// Returns whether `endpoints` names a member with `https`.
///
/// Returns `None` if it names no member with a scheme.
fn uses_https(endpoints: &str, members: &[&str]) -> Option<bool> {
    let is_member = |address: &str| {
        let address = address.trim_end_matches('/');
        members.iter().any(|member| *member == address || address.strip_suffix(":2379") == Some(*member))
    };
    let endpoints = endpoints.split(',').filter_map(|endpoint| endpoint.trim().split_once("://"));
    endpoints.filter(|(_, address)| is_member(address)).map(|(scheme, _)| scheme == "https").max()
}

/// Parses a flag as Go does.
fn is_true(text: &str) -> bool {
    ["1", "t", "true"].iter().any(|word| text.eq_ignore_ascii_case(word))
}

#[cfg(test)]
mod tests {
    use leasehold_core::store_url::StoreUrl;

    use super::*;

    /// Selects the files for the member `a`. Each of `variables` lacks the prefix `ETCDCTL_`.
    fn select(query: &str, variables: &[&str]) -> String {
        let mut parameters =
            Parameters::parse("", &["tls", "ca", "cert", "key"], StoreUrl(&format!("?{query}"))).unwrap();
        let variable = |name: &str| {
            let start = format!("{}=", name.strip_prefix("ETCDCTL_")?);
            variables.iter().find_map(|setting| setting.strip_prefix(&start)).map(str::to_owned)
        };
        match TlsFiles::select(&mut parameters, &["a"], variable) {
            Ok(None) => "plain".to_owned(),
            Ok(Some(TlsFiles { ca, identity })) => {
                let (certificate, key) = identity.unwrap_or_default();
                format!("tls {} {certificate} {key}", ca.unwrap_or_default()).trim().to_owned()
            }
            Err(error) => error.message().split(' ').next().unwrap().to_owned(),
        }
    }

    #[test]
    fn variables_of_etcdctl_complete_the_url() {
        for (query, variables, expected) in [
            ("", &[][..], "plain"),
            ("tls=true", &[], "tls"),
            ("", &["CACERT=r", "CERT=c", "KEY=k"], "tls r c k"),
            ("ca=own", &["CACERT=r", "CERT=c", "KEY=k"], "tls own c k"),
            ("cert=x&key=y", &["CACERT=r", "CERT=c"], "tls r x y"),
            ("tls=false", &["CACERT=r"], "plain"),
            ("", &["INSECURE_TRANSPORT=false"], "tls"),
            ("", &["ENDPOINTS=https://b:2379,https://a:2379"], "tls"),
            ("", &["ENDPOINTS=https://b:2379"], "plain"),
            ("", &["ENDPOINTS=http://a:2379", "CACERT=r"], "plain"),
            ("", &["CERT=c"], "ETCDCTL_CERT"),
            ("tls=true", &["INSECURE_SKIP_TLS_VERIFY=true"], SKIP_VERIFY),
        ] {
            assert_eq!(select(query, variables), expected, "{query} {variables:?}");
        }
    }
}
