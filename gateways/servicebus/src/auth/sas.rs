//! Shared access signatures: `SharedAccessSignature sr=URI&sig=SIGNATURE&se=EXPIRY&skn=KEY_NAME`.

use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::percent_decode_str;
use ring::hmac;

pub(super) const SCHEME: &str = "SharedAccessSignature";

pub(crate) struct SasToken {
    /// A URL. The token is valid for it and for all below it.
    pub(super) resource: String,
    pub(super) key_name: String,
    /// The expiry time, as a duration since 1970.
    expiry: Duration,
    /// Has the resource as it stands in the token: SDKs differ in how they encode it.
    signed_text: String,
    signature: Vec<u8>,
}

impl SasToken {
    /// Reads what follows the scheme.
    pub(crate) fn parse(fields: &str) -> Option<Self> {
        let field = |name| fields.split('&').find_map(|pair| pair.strip_prefix(name));
        let decode =
            |text: &str| Some(percent_decode_str(&text.replace('+', " ")).decode_utf8().ok()?.into_owned());
        let encoded_resource = field("sr=")?;
        let expiry = field("se=")?;
        let resource: String = decode(encoded_resource)?;
        Some(Self {
            resource: if resource.contains("://") { resource } else { format!("sb://{resource}") },
            key_name: decode(field("skn=")?)?,
            expiry: Duration::from_secs(expiry.parse().ok()?),
            signed_text: format!("{encoded_resource}\n{expiry}"),
            signature: STANDARD.decode(percent_decode_str(field("sig=")?).collect::<Vec<_>>()).ok()?,
        })
    }

    /// The text of the key is the secret, also if it looks like Base64.
    pub(super) fn is_signed_with(&self, secret: &str) -> bool {
        let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
        !secret.is_empty() && hmac::verify(&key, self.signed_text.as_bytes(), &self.signature).is_ok()
    }

    /// `None`: it has expired.
    pub(super) fn time_left(&self) -> Option<Duration> {
        self.expiry.checked_sub(SystemTime::UNIX_EPOCH.elapsed().ok()?)
    }
}
