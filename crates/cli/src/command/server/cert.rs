//! `phalanx cert`: creates a CA and certificates for TLS.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use phalanx_server::net::tls::NODE_NAME;
use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SanType,
};
use serde::Serialize;
use time::{Duration, OffsetDateTime};

use crate::args::{CertArgs, CertCommand, CommonArgs};
use crate::files;
use crate::terminal::output::{Failure, Outcome, show};

/// Default validity of a CA and of its revocation list, days.
pub(super) const CA_DAYS: u16 = 3650;
/// Default validity of other certificates, days.
const DAYS: u16 = 365;
/// A certificate is valid from this long ago, so that machines whose clocks are slow accept it at once.
pub(super) const BACKDATED: Duration = Duration::hours(1);
/// Characters of names, which are used in file names and in certificates.
const NAME_CHARACTERS: &str = "letters, digits, `.`, `-` and `_`";

#[derive(Serialize)]
struct IssuedCertificate {
    certificate: PathBuf,
    key: PathBuf,
    valid_until: String,
}

/// Runs `phalanx cert ...`.
pub fn run(args: CertArgs, common: &CommonArgs) -> Outcome {
    // Others may need the certificates in it. Only the keys are private.
    files::create_dir(&args.dir, 0o755)?;
    let made = match &args.command {
        CertCommand::Revoke { certificates } => return super::revoke::run(&args, certificates, common),
        CertCommand::Ca => make_ca(&args.dir, args.days.unwrap_or(CA_DAYS))?,
        CertCommand::Node { name, hosts } => {
            let own = ["localhost", "127.0.0.1", "::1", NODE_NAME].map(str::to_owned);
            let hosts: Vec<String> = hosts.iter().cloned().chain(own).collect();
            let mut params = CertificateParams::new(hosts).map_err(|error| failed(&error))?;
            // Nodes also connect to each other as clients.
            params.extended_key_usages =
                vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
            make(&args, name, params)?
        }
        CertCommand::Client { name } => {
            let mut params = CertificateParams::default();
            let uri =
                Ia5String::try_from(format!("phalanx:client:{name}")).map_err(|error| failed(&error))?;
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
            params.subject_alt_names.push(SanType::URI(uri));
            make(&args, name, params)?
        }
    };
    show(common.output, &made, || {
        let IssuedCertificate { certificate, key, valid_until } = &made;
        format!("{} and {}, valid until {valid_until}", certificate.display(), key.display())
    })
}

fn make_ca(dir: &Path, days: u16) -> Result<IssuedCertificate, Failure> {
    let certificate = dir.join("ca.pem");
    let key = dir.join("ca.key");
    if certificate.exists() || key.exists() {
        return Err(Failure::new(format!(
            "there is a CA in {}, and a new one would invalidate the certificates that it has signed; remove it, or name another --dir",
            dir.display()
        )));
    }
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "Phalanx CA");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let valid_until = set_validity(&mut params, days);
    let pair = KeyPair::generate().map_err(|error| failed(&error))?;
    let signed = params.self_signed(&pair).map_err(|error| failed(&error))?;
    files::replace(&key, &pair.serialize_pem(), 0o600)?;
    files::replace(&certificate, &signed.pem(), 0o644)?;
    Ok(IssuedCertificate { certificate, key, valid_until })
}

fn make(args: &CertArgs, name: &str, mut params: CertificateParams) -> Result<IssuedCertificate, Failure> {
    let allowed = |letter: char| letter.is_ascii_alphanumeric() || ".-_".contains(letter);
    if name.is_empty() || name.starts_with('.') || !name.chars().all(allowed) || name == "ca" {
        return Err(Failure::usage(format!("{name:?}: use {NAME_CHARACTERS}, but not `ca`")));
    }
    let path = args.dir.join(format!("{name}.pem"));
    if fs::read_to_string(&path).is_ok_and(|pem| pem.contains("BEGIN X509 CRL")) {
        return Err(Failure::usage(format!("{} is a revocation list: use another name", path.display())));
    }
    let issuer = read_issuer(&args.dir)?;
    params.distinguished_name.push(DnType::CommonName, name);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.use_authority_key_identifier_extension = true;
    let valid_until = set_validity(&mut params, args.days.unwrap_or(DAYS));
    let pair = KeyPair::generate().map_err(|error| failed(&error))?;
    let signed = params.signed_by(&pair, &issuer).map_err(|error| failed(&error))?;
    let certificate = args.dir.join(format!("{name}.pem"));
    let key = args.dir.join(format!("{name}.key"));
    files::replace(&key, &pair.serialize_pem(), 0o600)?;
    files::replace(&certificate, &signed.pem(), 0o644)?;
    Ok(IssuedCertificate { certificate, key, valid_until })
}

pub(super) fn read_issuer(dir: &Path) -> Result<Issuer<'static, KeyPair>, Failure> {
    let read = |file: &str| {
        let path = dir.join(file);
        fs::read_to_string(&path).map_err(|error| {
            let hint =
                if error.kind() == io::ErrorKind::NotFound { "; `phalanx cert ca` makes one" } else { "" };
            Failure::new(format!("{}: {error}{hint}", path.display()))
        })
    };
    let ca_key = KeyPair::from_pem(&read("ca.key")?).map_err(|error| failed(&error))?;
    Issuer::from_ca_cert_pem(&read("ca.pem")?, ca_key).map_err(|error| failed(&error))
}

/// Sets the validity of a certificate, and returns its last day.
fn set_validity(params: &mut CertificateParams, days: u16) -> String {
    let now = OffsetDateTime::now_utc();
    params.not_before = now - BACKDATED;
    params.not_after = now + Duration::days(days.into());
    params.not_after.date().to_string()
}

fn failed(error: &dyn std::fmt::Display) -> Failure {
    Failure::new(format!("cannot create the certificate: {error}"))
}
