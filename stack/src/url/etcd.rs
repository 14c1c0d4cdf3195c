//! Opens a store in etcd by URL.

mod tls;

use leasehold_core::{Error, Result, Store, store_url::StoreUrl};
use leasehold_etcd::Etcd;

use self::tls::TlsFiles;
use super::{IfMissing, parameters::Parameters, servers::servers};

/// The variable of `etcdctl` with the name of the user, or with `NAME:PASSWORD`.
const USER: &str = "ETCDCTL_USER";
/// The variable of `etcdctl` with the password.
const PASSWORD: &str = "ETCDCTL_PASSWORD";
/// The variable of `etcdctl` with an access token that replaces the user.
const TOKEN: &str = "ETCDCTL_AUTH_JWT_TOKEN";

pub(super) async fn open(url: StoreUrl<'_>, if_missing: IfMissing) -> Result<Store> {
    if url.0.contains("http://") || url.0.contains("https://") {
        return Err(Error::invalid_input(
            "the members of etcd have no scheme of their own; write \"etcd://HOST:PORT/PREFIX\", and add \"?tls=true\" for https",
        ));
    }
    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    if variable(TOKEN).is_some() {
        return Err(Error::invalid_input(format!(
            "{TOKEN} is set, but not supported; replace it with {USER}"
        )));
    }
    let advice = format!("put them into {USER} as NAME:PASSWORD");
    let members = servers(url, "etcd://127.0.0.1:2379/app", &advice)?;
    let mut parameters = Parameters::parse("a store in etcd", &["tls", "ca", "cert", "key", "user"], url)?;
    let tls = TlsFiles::select(&mut parameters, &members, variable)?;
    let mut builder = Etcd::connect(members).prefix(url.path()).create(if_missing != IfMissing::Fail);
    if let Some(TlsFiles { ca, identity }) = tls {
        builder = builder.tls(true);
        if let Some(ca) = ca {
            builder = builder.ca_file(ca);
        }
        if let Some((certificate, key)) = identity {
            builder = builder.client_certificate_files(certificate, key);
        }
    }
    if let Some((name, password)) = user(parameters.text("user"), variable(USER), variable(PASSWORD))? {
        builder = builder.user(name, password);
    }
    Ok(builder.await?.into_store())
}

/// Returns the name and the password of the user, or `None` if no user is set.
///
/// `name` is that of the URL. The others are the values of [`USER`] and [`PASSWORD`].
fn user(
    name: Option<String>,
    user: Option<String>,
    password: Option<String>,
) -> Result<Option<(String, String)>> {
    let (user, user_password) = match user.as_deref().map(|user| user.split_once(':').ok_or(user)) {
        Some(Ok((user, password))) => (Some(user), Some(password.to_owned())),
        Some(Err(user)) => (Some(user), None),
        None => (None, None),
    };
    // The password in ETCDCTL_USER belongs to the name in front of it.
    let user_password = user_password.filter(|_| name.is_none() || name.as_deref() == user);
    let Some(name) = name.or(user.map(str::to_owned)) else { return Ok(None) };
    match user_password.or(password) {
        Some(password) => Ok(Some((name, password))),
        // The message does not repeat the name, because the URL can have `NAME:PASSWORD` there.
        None => Err(Error::invalid_input(format!(
            "the password of the user is missing; set {PASSWORD} to it, and put only the name into the URL"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user_of(name: &str, user_variable: &str, password_variable: &str) -> String {
        let text = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        match user(text(name), text(user_variable), text(password_variable)) {
            Ok(Some((name, password))) => format!("{name}/{password}"),
            Ok(None) => "none".into(),
            Err(error) => error.kind().to_string(),
        }
    }

    #[test]
    fn password_in_the_name_is_not_repeated() {
        assert!(!user(Some("app:hunter2".into()), None, None).unwrap_err().to_string().contains("hunter2"));
    }

    #[test]
    fn user_comes_from_url_and_variables_of_etcdctl() {
        assert_eq!(user_of("", "", "secret"), "none");
        assert_eq!(user_of("", "ada:a:b", ""), "ada/a:b");
        assert_eq!(user_of("", "ada", "secret"), "ada/secret");
        assert_eq!(user_of("ada", "", "secret"), "ada/secret");
        assert_eq!(user_of("ada", "ada:inner", "outer"), "ada/inner");
        assert_eq!(user_of("bob", "ada:inner", "outer"), "bob/outer");
        assert_eq!(user_of("bob", "ada:inner", ""), "invalid-input");
        assert_eq!(user_of("bob", "", ""), "invalid-input");
    }
}
