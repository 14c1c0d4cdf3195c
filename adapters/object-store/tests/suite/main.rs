//! Both directions of the bridge: conformance, lost requests and responses, and cloud services.

mod amazon_s3;
mod conformance;
mod credential_outages;
mod integration;
mod integration_suite;

// The adapter on an object store that loses requests and responses.
mod batches;
mod conditional_puts;
mod flaky_store;
mod lists;
mod multipart_uploads;
mod random_faults;
mod reads;
mod support;
mod unconditional_puts;

#[cfg(all(feature = "gcp-base", feature = "azure-base"))]
mod service_rules;
#[cfg(all(feature = "gcp-base", feature = "azure-base"))]
mod services;
