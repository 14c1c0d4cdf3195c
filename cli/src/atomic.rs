//! What commands say about the layer `Atomic`.

use leasehold::{Stack, Store, store_url::StoreUrl};

use crate::exit::{CliError, EXIT_FAILED};

/// The records that show that the layer has written to a store, or to one of its namespaces.
const RECORDS: [&str; 2] = ["_cluster/atomic/format", "_cluster/atomic/namespaces"];

/// Returns `true` if `store` is known to be used through the layer. It only decides about messages.
pub(crate) async fn is_used(store: &Store) -> bool {
    for record in RECORDS {
        if matches!(store.head(record).await, Ok(Some(_))) {
            return true;
        }
    }
    false
}

/// Returns the error for a transaction on the store at `url`, which needs the layer for it.
pub(crate) async fn missing_layer(store: &Store, url: &str) -> CliError {
    let step = if is_used(store).await {
        // A new file could lack other layers of that one, such as `encrypt`.
        "other programs have the layer already, so use their stack file".to_owned()
    } else if Stack::is_stack_file(url) {
        format!(
            "add the lines `[[layer]]` and `atomic = {{}}` at the end of {url:?}, and restart all programs"
        )
    } else {
        // The URL of a server can contain a secret.
        let can_be_shown =
            !url.contains("://") || StoreUrl(url).credentials().is_none() && !url.contains('?');
        let url = if can_be_shown { url } else { "URL" };
        format!(
            "write the lines `store = {url:?}` and `layer = [{{ atomic = {{}} }}]` into ./stack.toml, and give all \
             programs --config stack.toml"
        )
    };
    let message = format!(
        "{store} needs the layer Atomic for transactions, and then refuses access without it; {step}"
    );
    CliError::new(EXIT_FAILED, message)
}
