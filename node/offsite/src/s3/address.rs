//! Where the requests for a bucket go, and for which region they are signed.
//!
//! Invariant: a server's answer never supplies a host. Requests go to the admin's host or to the bucket's name below it, and
//! on AWS to the endpoint of the bucket's region.

use anyhow::{Context as _, Result};
use reqwest::Url;
use rusty_s3::{Bucket, UrlStyle};

use super::answer::Answer;

const DEFAULT_REGION: &str = "us-east-1";

/// The endpoint of AWS that names no region.
const AWS_GLOBAL: &str = "s3.amazonaws.com";

/// Alibaba, Tencent and Huawei refuse a bucket's name in the path.
const VIRTUAL_HOSTS_ONLY: [&str; 3] = [".aliyuncs.com", ".myqcloud.com", ".myhuaweicloud.com"];

#[derive(Clone)]
pub struct Address {
    endpoint: Url,
    is_virtual_host: bool,
    pub bucket: Bucket,
}

impl Address {
    pub fn new(endpoint: &Url, name: &str, region: Option<&str>, is_virtual_host: bool) -> Result<Self> {
        let host = endpoint.host_str().unwrap_or_default();
        let region = region.or(region_in(host)).unwrap_or(DEFAULT_REGION);
        // The global endpoint would ask for its own region, and a new bucket would then be created there.
        let endpoint = if host == AWS_GLOBAL && region != DEFAULT_REGION {
            in_region(endpoint, region)?
        } else {
            endpoint.clone()
        };
        Self::exactly(endpoint, name, region, is_virtual_host || needs_virtual_host(host))
    }

    /// The address that a refusal asks for, if that is another one.
    pub fn corrected(&self, answer: &Answer) -> Option<Self> {
        let name = self.bucket.name();
        if !self.is_virtual_host && answer.wants_virtual_host() {
            return Self::exactly(self.endpoint.clone(), name, self.bucket.region(), true).ok();
        }
        let region = answer.wanted_region()?;
        let endpoint = in_region(&self.endpoint, &region).ok()?;
        let corrected = Self::exactly(endpoint, name, &region, self.is_virtual_host).ok()?;
        (corrected.bucket != self.bucket).then_some(corrected)
    }

    fn exactly(endpoint: Url, name: &str, region: &str, is_virtual_host: bool) -> Result<Self> {
        let style = if is_virtual_host { UrlStyle::VirtualHost } else { UrlStyle::Path };
        let bucket = Bucket::new(endpoint.clone(), style, name.to_owned(), region.to_owned())
            .with_context(|| format!("the bucket {name} and the server {endpoint} make no valid address"))?;
        Ok(Self { endpoint, is_virtual_host, bucket })
    }
}

/// Whether this is the endpoint of such a provider. A host that begins with a bucket's name works as it is.
fn needs_virtual_host(host: &str) -> bool {
    let labels = VIRTUAL_HOSTS_ONLY.iter().find_map(|domain| host.strip_suffix(domain));
    labels.is_some_and(|labels| {
        labels.split_once('.').is_none_or(|(first, _)| matches!(first, "s3" | "cos" | "obs"))
    })
}

/// The region in a host name like `s3.eu-central-1.amazonaws.com`.
fn region_in(host: &str) -> Option<&str> {
    match host.split('.').collect::<Vec<_>>()[..] {
        ["s3", "dualstack", region, _, _, ..] => Some(region),
        ["s3", region, _, _, ..] if region.contains('-') => Some(region),
        _ => None,
    }
}

/// AWS's endpoint for a region. Any other server keeps its address.
fn in_region(endpoint: &Url, region: &str) -> Result<Url> {
    let service = match endpoint.host_str().unwrap_or_default().split('.').collect::<Vec<_>>()[..] {
        ["s3", "amazonaws", "com"] | ["s3", _, "amazonaws", "com"] => "s3",
        ["s3", "dualstack", _, "amazonaws", "com"] => "s3.dualstack",
        _ => return Ok(endpoint.clone()),
    };
    let mut regional = endpoint.clone();
    regional
        .set_host(Some(&format!("{service}.{region}.amazonaws.com")))
        .context("invalid AWS_DEFAULT_REGION")?;
    Ok(regional)
}

#[cfg(test)]
mod tests {
    use reqwest::StatusCode;

    use super::*;

    fn address(host: &str, region: Option<&str>) -> Address {
        Address::new(&format!("https://{host}").parse().unwrap(), "b", region, false).unwrap()
    }

    #[test]
    fn a_provider_gets_the_addressing_that_it_needs() {
        for (host, expected) in [
            ("nas.test", "https://nas.test/b/"),
            (AWS_GLOBAL, "https://s3.eu-west-1.amazonaws.com/b/"),
            ("oss-cn-shanghai.aliyuncs.com", "https://b.oss-cn-shanghai.aliyuncs.com/"),
            ("cos.ap-tokyo.myqcloud.com", "https://b.cos.ap-tokyo.myqcloud.com/"),
            ("mine.cos.ap-tokyo.myqcloud.com", "https://mine.cos.ap-tokyo.myqcloud.com/b/"),
        ] {
            assert_eq!(address(host, Some("eu-west-1")).bucket.base_url().as_str(), expected);
        }
        assert!(Address::new(&"http://127.0.0.1".parse().unwrap(), "b", None, true).is_err());
    }

    #[test]
    fn a_region_changes_the_host_only_within_aws() {
        let moved = |host, region: &str| {
            let answer = Answer {
                status: StatusCode::MOVED_PERMANENTLY,
                region: Some(region.to_owned()),
                body: "".into(),
            };
            address(host, None).corrected(&answer).map(|it| it.bucket.base_url().to_string())
        };
        assert_eq!(moved(AWS_GLOBAL, "eu-west-1").unwrap(), "https://s3.eu-west-1.amazonaws.com/b/");
        assert_eq!(moved("s3.us-1.host.test", "eu-1").unwrap(), "https://s3.us-1.host.test/b/");
        assert_eq!(moved("s3.us-1.host.test", "us-1"), None);
        assert_eq!(moved(AWS_GLOBAL, "other.test/"), None);
    }
}
