//! The text of `--version`.

use std::sync::LazyLock;

/// The Cargo features of the command, and whether this build has them.
const FEATURES: [(&str, bool); 7] = [
    ("azure", cfg!(feature = "azure")),
    ("etcd", cfg!(feature = "etcd")),
    ("gcs", cfg!(feature = "gcs")),
    ("gossip", cfg!(feature = "gossip")),
    ("postgres", cfg!(feature = "postgres")),
    ("raft", cfg!(feature = "raft")),
    ("sqlite", cfg!(feature = "sqlite")),
];

/// The version, and a second line such as `features: -azure +etcd`.
pub(crate) static LONG: LazyLock<String> = LazyLock::new(|| {
    let features = FEATURES.map(|(name, is_built)| format!("{}{name}", if is_built { '+' } else { '-' }));
    format!("{}\nfeatures: {}", env!("CARGO_PKG_VERSION"), features.join(" "))
});

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    #[test]
    fn version_names_each_feature_of_the_manifest() {
        let manifest: toml::Table = include_str!("../Cargo.toml").parse().unwrap();
        let declared = manifest["features"]
            .as_table()
            .unwrap()
            .keys()
            .filter(|name| !["default", "full"].contains(&name.as_str()));

        let text = crate::Cli::command().render_long_version();
        let (first, features) = text.split_once("\nfeatures: ").unwrap();
        assert_eq!(first, concat!("leasehold ", env!("CARGO_PKG_VERSION")));
        assert!(features.split_whitespace().map(|word| &word[1..]).eq(declared), "{text}");
        assert_eq!(features.contains("+sqlite"), cfg!(feature = "sqlite"));
    }
}
