//! Loads credentials from the endpoint that ECS and EKS provide in a container.

use std::time::Duration;

use bytes::Bytes;
use http::{Request, header};

use super::{
    credential::Credential,
    failure::Failure,
    service::{self, IssuedKey},
};
use crate::{http::Network, variables::Variables};

/// The time limit for a response. The agent of EKS Pod Identity calls a service of AWS first.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The credentials endpoint of a container.
pub(super) struct Container {
    url: String,
    token_file: Option<String>,
    token: Option<String>,
}

impl Container {
    /// Returns `None` if no variable names an endpoint.
    pub(super) fn new(variables: &Variables) -> Option<Self> {
        let on_ecs = variables.get("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
        let on_ecs = on_ecs.map(|path| format!("http://169.254.170.2{path}"));
        Some(Self {
            url: on_ecs.or_else(|| variables.get("AWS_CONTAINER_CREDENTIALS_FULL_URI"))?,
            token_file: variables.get("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
            token: variables.get("AWS_CONTAINER_AUTHORIZATION_TOKEN"),
        })
    }

    pub(super) async fn load(&self, network: &Network) -> Result<Credential, Failure> {
        let in_file = self.token_file.as_deref().map(service::read_token).transpose()?;
        let mut request = Request::get(&self.url);
        if let Some(token) = in_file.as_ref().or(self.token.as_ref()) {
            request = request.header(header::AUTHORIZATION, token);
        }
        let response = network.fetch(service::request(request, Bytes::new())?, TIMEOUT).await?;
        let document = service::body(response, "check the role of the container")?;
        Ok(service::parse_json::<IssuedKey>(&document)?.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The comparison with botocore omits this case, because the address cannot be changed.
    #[test]
    fn relative_uri_precedes_full_uri() {
        let variables = Variables::from_iter([
            ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/task"),
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://127.0.0.1/other"),
        ]);
        assert_eq!(Container::new(&variables).unwrap().url, "http://169.254.170.2/task");
    }
}
