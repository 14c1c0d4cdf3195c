//! Writes the methods of a layer that only pass a call on.

/// Implements the named methods of [`StorageAdapter`](crate::StorageAdapter) by calling another
/// adapter. It is outside of the promise of compatibility.
///
/// ```text
/// forward_calls!([list, flush] to self.inner);
/// forward_calls!(async [head, get] to self.connect().await?);
/// forward_calls!([list_level] to None);
/// ```
///
/// The first form returns the future of the other adapter, whereas an `async fn` would allocate a
/// second one. The second form allocates one, so its target may wait and fail. The third one keeps
/// the default.
///
/// A trait with defaults would also forward each method that is added later, past the layer. With
/// this list, `clippy::missing_trait_methods` requires a decision for each layer.
#[doc(hidden)]
#[macro_export]
macro_rules! forward_calls {
    ([list_level] to None) => {
        /// Returns `None`, so that the caller uses `list`.
        fn list_level(
            &self,
            _: $crate::ListOptions,
        ) -> Option<$crate::BoxStream<'static, $crate::Result<$crate::ListItem>>> {
            None
        }
    };
    ([backend_of] to None) => {
        /// Follows the capabilities.
        fn backend_of(&self, _: &$crate::Key) -> $crate::Backend {
            self.capabilities().backend()
        }
    };
    ([$($method:ident),+] to $this:ident $($rest:tt)*) => {
        $crate::forward_calls!(@each [$($method)+] (direct $this $this $($rest)*));
    };
    (async [$($method:ident),+] to $this:ident $($rest:tt)*) => {
        $crate::forward_calls!(@each [$($method)+] (boxed $this $this $($rest)*));
    };
    (@each [$($method:ident)+] $to:tt) => { $($crate::forward_calls!(@$method $to);)+ };

    (@capabilities $to:tt) => {
        $crate::forward_calls!(@fn $to capabilities() -> $crate::Capabilities);
    };
    (@head $to:tt) => {
        $crate::forward_calls!(@async $to head<'b>(key: &'b $crate::Key)
            -> $crate::Result<Option<$crate::Metadata>>);
    };
    (@get $to:tt) => {
        $crate::forward_calls!(@async $to get<'b>(key: &'b $crate::Key, options: $crate::GetOptions)
            -> $crate::Result<$crate::GetResult>);
    };
    (@put $to:tt) => {
        $crate::forward_calls!(@async $to put<'b>(key: &'b $crate::Key, body: $crate::Body,
            options: $crate::PutOptions) -> $crate::Result<$crate::Version>);
    };
    (@delete $to:tt) => {
        $crate::forward_calls!(@async $to delete<'b>(key: &'b $crate::Key, options: $crate::DeleteOptions)
            -> $crate::Result<()>);
    };
    (@list $to:tt) => {
        $crate::forward_calls!(@fn $to list(options: $crate::ListOptions)
            -> $crate::BoxStream<'static, $crate::Result<$crate::Entry>>);
    };
    (@list_level $to:tt) => {
        $crate::forward_calls!(@fn $to list_level(options: $crate::ListOptions)
            -> Option<$crate::BoxStream<'static, $crate::Result<$crate::ListItem>>>);
    };
    (@increment $to:tt) => {
        $crate::forward_calls!(@async $to increment<'b>(key: &'b $crate::Key, delta: i64)
            -> $crate::Result<i64>);
    };
    (@batch $to:tt) => {
        $crate::forward_calls!(@async $to batch(operations: Vec<$crate::Operation>,
            options: $crate::BatchOptions) -> Vec<$crate::Result<$crate::Outcome>>);
    };
    (@accepts_conditions $to:tt) => {
        $crate::forward_calls!(@fn $to accepts_conditions() -> bool);
    };
    (@backend_of $to:tt) => {
        $crate::forward_calls!(@fn $to backend_of(key: &$crate::Key) -> $crate::Backend);
    };
    (@flush $to:tt) => {
        $crate::forward_calls!(@async $to flush() -> $crate::Result<()>);
    };
    (@watch $to:tt) => {
        $crate::forward_calls!(@async $to watch<'b>(scope: &'b $crate::WatchScope)
            -> $crate::Result<Option<$crate::ChangeStream>>);
    };
    (@process_registry $to:tt) => {
        $crate::forward_calls!(@fn $to process_registry()
            -> Option<::std::sync::Arc<dyn $crate::ProcessRegistry>>);
    };

    (@fn (direct $this:ident $target:expr) $method:ident($($name:ident: $type:ty),*) -> $output:ty) => {
        /// Passes the call on unchanged.
        fn $method(&$this, $($name: $type),*) -> $output {
            $target.$method($($name),*)
        }
    };
    // This is the signature that `async_trait` gives to an `async fn`.
    (@async ($form:ident $this:ident $target:expr)
        $method:ident $(<$b:lifetime>)? ($($name:ident: $type:ty),*) -> $output:ty
    ) => {
        /// Passes the call on unchanged.
        fn $method<'a, $($b,)? 'c>(&'a $this, $($name: $type),*) -> $crate::BoxFuture<'c, $output>
        where
            'a: 'c,
            $($b: 'c,)?
            Self: 'c,
        {
            $crate::forward_calls!(@$form $target.$method($($name),*))
        }
    };
    (@direct $call:expr) => { $call };
    (@boxed $call:expr) => { Box::pin(async move { $call.await }) };
}
