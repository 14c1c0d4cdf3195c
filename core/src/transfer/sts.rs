//! The errors of the Security Token Service (STS) of AWS that are worth a retry.

/// The codes with which STS reports an outage, although the status is 400.
pub const STS_OUTAGE_CODES: [&str; 7] = [
    "IDPCommunicationError",
    // STS also reports this if it cannot load the keys of the provider. The SDKs of AWS retry it.
    "InvalidIdentityToken",
    "PriorRequestNotComplete",
    "RequestLimitExceeded",
    "RequestTimeout",
    "Throttling",
    "ThrottlingException",
];
