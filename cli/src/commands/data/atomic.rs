//! The advice for a store that needs the layer `Atomic`.

use leasehold::{Stack, Store, store_url::StoreUrl};
use leasehold_operations::stores::traces::uses_atomic;

use crate::exit::{CliError, EXIT_FAILED};

/// Returns the error for a transaction on the store at `url`, which needs the layer for it.
pub(crate) async fn missing_layer(store: &Store, url: &str) -> CliError {
    let step = if uses_atomic(store).await {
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
