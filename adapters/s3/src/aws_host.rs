//! The host names of Amazon S3, in all partitions.

use leasehold_core::{Error, Result};

/// The start of the names of regions, and the domain of their partition. The source is
/// `partitions.json` of botocore.
const PARTITIONS: [(&str, &str); 6] = [
    ("cn-", "amazonaws.com.cn"),
    ("eu-isoe-", "cloud.adc-e.uk"),
    ("eusc-", "amazonaws.eu"),
    ("us-iso-", "c2s.ic.gov"),
    ("us-isob-", "sc2s.sgov.gov"),
    ("us-isof-", "csp.hci.ic.gov"),
];

/// The choice among the endpoints of a region.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct AwsHost {
    pub(crate) fips: bool,
    pub(crate) dual_stack: bool,
    pub(crate) accelerate: bool,
}

impl AwsHost {
    /// Returns the URL of S3 in `region`.
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if there is no such endpoint.
    pub(crate) fn url(self, region: &str) -> Result<String> {
        let domain = domain(region);
        if self.fips && region.starts_with("cn-") {
            return Err(Error::invalid_input(format!("{region} has no FIPS endpoint; set fips to false")));
        }
        let dual_stack = if self.dual_stack { ".dualstack" } else { "" };
        match (self.accelerate, self.fips) {
            (false, false) => Ok(format!("https://s3{dual_stack}.{region}.{domain}")),
            (false, true) => Ok(format!("https://s3-fips{dual_stack}.{region}.{domain}")),
            (true, false) => Ok(format!("https://s3-accelerate{dual_stack}.{domain}")),
            (true, true) => Err(Error::invalid_input(
                "use_accelerate_endpoint of the profile is not possible with FIPS; use another profile",
            )),
        }
    }
}

/// Returns `true` if `host` belongs to S3 itself, and not to a machine or a load balancer on AWS.
pub(crate) fn is_s3(host: &str, region: &str) -> bool {
    host.strip_suffix(domain(region)).is_some_and(|start| {
        start.ends_with('.')
            && start
                .split('.')
                .any(|label| matches!(label, "s3" | "s3-fips" | "s3-accelerate" | "s3-accesspoint"))
    })
}

/// Returns the domain of the partition that has `region`.
pub(crate) fn domain(region: &str) -> &'static str {
    let partition = PARTITIONS.iter().find(|(start, _)| region.starts_with(start));
    partition.map_or("amazonaws.com", |(_, domain)| domain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_hosts_of_the_service_are_s3() {
        for host in [
            "s3.amazonaws.com",
            "b.s3.eu-west-1.amazonaws.com",
            "bucket.vpce-1.s3.eu-west-1.vpce.amazonaws.com",
        ] {
            assert!(is_s3(host, "eu-west-1"), "{host}");
        }
        for host in ["s3-12.eu-west-1.elb.amazonaws.com", "s3.notamazonaws.com", "s3.example.com"] {
            assert!(!is_s3(host, "eu-west-1"), "{host}");
        }
    }

    /// The expected hosts are those of botocore.
    #[test]
    fn host_depends_on_partition_fips_and_dual_stack() {
        for (region, fips, dual_stack, host) in [
            ("eu-west-1", false, false, "s3.eu-west-1.amazonaws.com"),
            ("eu-west-1", false, true, "s3.dualstack.eu-west-1.amazonaws.com"),
            ("us-gov-west-1", true, false, "s3-fips.us-gov-west-1.amazonaws.com"),
            ("us-gov-west-1", true, true, "s3-fips.dualstack.us-gov-west-1.amazonaws.com"),
            ("cn-north-1", false, true, "s3.dualstack.cn-north-1.amazonaws.com.cn"),
            ("us-iso-east-1", true, false, "s3-fips.us-iso-east-1.c2s.ic.gov"),
            ("us-isob-east-1", false, false, "s3.us-isob-east-1.sc2s.sgov.gov"),
            ("eu-isoe-west-1", false, false, "s3.eu-isoe-west-1.cloud.adc-e.uk"),
            ("us-isof-south-1", false, false, "s3.us-isof-south-1.csp.hci.ic.gov"),
            ("eusc-de-east-1", false, false, "s3.eusc-de-east-1.amazonaws.eu"),
        ] {
            let url = AwsHost { fips, dual_stack, accelerate: false }.url(region).unwrap();
            assert_eq!(url, format!("https://{host}"));
        }
        assert!(AwsHost { fips: true, ..AwsHost::default() }.url("cn-north-1").is_err());
    }
}
