//! `phalanx cert revoke`: adds certificates to the CA's revocation list.

use std::fmt::Display;
use std::fs::File;
use std::path::{Path, PathBuf};

use rcgen::{
    CertificateRevocationListParams, KeyIdMethod, PublicKeyData as _, RevokedCertParams, SerialNumber,
};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use serde::Serialize;
use time::{Duration, OffsetDateTime};
use x509_parser::certificate::X509Certificate;
use x509_parser::{parse_x509_certificate, parse_x509_crl};

use super::cert::{BACKDATED, CA_DAYS, read_issuer};
use crate::args::{CertArgs, CommonArgs};
use crate::files::{self, path_error};
use crate::terminal::output::{Failure, Outcome, show};

#[derive(Serialize)]
struct WrittenCrl {
    crl: PathBuf,
    /// Certificates in the list, including those of earlier runs.
    revoked: usize,
    valid_until: String,
}

pub(super) fn run(args: &CertArgs, names: &[String], common: &CommonArgs) -> Outcome {
    let issuer = read_issuer(&args.dir)?;
    let ca_path = args.dir.join("ca.pem");
    // Lock the directory: otherwise, of two concurrent runs, the later one would drop what the earlier one
    // has added.
    let lock = File::open(&args.dir).map_err(|error| path_error(&args.dir, &error))?;
    lock.lock().map_err(|error| path_error(&args.dir, &error))?;
    let ca_der = CertificateDer::from_pem_file(&ca_path).map_err(|error| unusable(&ca_path, error))?;
    let (_, ca) = parse_x509_certificate(&ca_der).map_err(|error| unusable(&ca_path, error))?;
    if ca.public_key().raw != issuer.key().subject_public_key_info().as_slice() {
        return Err(unusable(&ca_path, "its first certificate is not that of ca.key"));
    }
    let path = args.dir.join("crl.pem");
    let (number, mut revoked_certs) = if path.exists() { read_list(&path, &ca)? } else { (0, Vec::new()) };
    let now = OffsetDateTime::now_utc();
    for name in names {
        let named = args.dir.join(format!("{name}.pem"));
        let is_file = !named.exists() && Path::new(name).is_file();
        let serial = read_serial(if is_file { Path::new(name) } else { named.as_path() }, &ca)?;
        if revoked_certs.iter().all(|known| known.serial_number != serial) {
            revoked_certs.push(entry(serial, now));
        }
    }
    let list = CertificateRevocationListParams {
        this_update: now - BACKDATED,
        next_update: now + Duration::days(args.days.unwrap_or(CA_DAYS).into()),
        crl_number: number.saturating_add(1).into(),
        issuing_distribution_point: None,
        revoked_certs,
        key_identifier_method: KeyIdMethod::Sha256,
    };
    let pem = list.signed_by(&issuer).and_then(|signed| signed.pem());
    files::replace(&path, &pem.map_err(|error| unusable(&ca_path, error))?, 0o644)?;
    let written = WrittenCrl {
        crl: path,
        revoked: list.revoked_certs.len(),
        valid_until: list.next_update.date().to_string(),
    };
    show(common.output, &written, || {
        format!("{}: {} revoked; copy it to `tls.crl` of every node", written.crl.display(), written.revoked)
    })
}

/// Reads the number and entries of the existing list. A damaged list is an error, because a new one would
/// lose its entries.
fn read_list(path: &Path, ca: &X509Certificate<'_>) -> Result<(u64, Vec<RevokedCertParams>), Failure> {
    let pem = files::read_text(Some(path))?;
    let lists: Vec<_> = CertificateRevocationListDer::pem_slice_iter(pem.as_bytes()).collect();
    let [Ok(der)] = lists.as_slice() else {
        return Err(unusable(path, "it must have exactly one revocation list"));
    };
    let (_, list) = parse_x509_crl(der).map_err(|error| unusable(path, error))?;
    list.verify_signature(ca.public_key()).map_err(|_| unusable(path, "this CA has not signed it"))?;
    let number = list.crl_number().map_or(Ok(0), u64::try_from).map_err(|error| unusable(path, error))?;
    let entries = list
        .iter_revoked_certificates()
        .map(|known| entry(SerialNumber::from_slice(known.raw_serial()), known.revocation_date.to_datetime()))
        .collect();
    Ok((number, entries))
}

fn read_serial(path: &Path, ca: &X509Certificate<'_>) -> Result<SerialNumber, Failure> {
    let der = CertificateDer::from_pem_file(path).map_err(|error| unusable(path, error))?;
    let (_, certificate) = parse_x509_certificate(&der).map_err(|error| unusable(path, error))?;
    certificate
        .verify_signature(Some(ca.public_key()))
        .map_err(|_| unusable(path, "this CA has not signed it"))?;
    if certificate.raw_serial() == ca.raw_serial() {
        return Err(unusable(path, "a CA cannot revoke itself: remove it from `tls.ca` instead"));
    }
    Ok(SerialNumber::from_slice(certificate.raw_serial()))
}

fn entry(serial_number: SerialNumber, revocation_time: OffsetDateTime) -> RevokedCertParams {
    RevokedCertParams { serial_number, revocation_time, reason_code: None, invalidity_date: None }
}

fn unusable(path: &Path, why: impl Display) -> Failure {
    Failure::new(format!("{}: {why}", path.display()))
}
