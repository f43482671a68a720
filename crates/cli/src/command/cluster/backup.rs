//! `phalanx backup create`, `verify` and `restore`: to and from files, objects in S3, and pipes.

use std::io::{self};
use std::path::{Path, PathBuf};
use std::pin::Pin;

use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use phalanx_backup::{Frame, Reader};
use phalanx_bucket::Object;
use phalanx_client::{Admin, BackupOptions};
use phalanx_server::backup::{BackupContents, verify};
use serde::Serialize;
use tokio::fs;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio_util::io::SyncIoBridge;

use super::backup_folder::BackupFolder;
use crate::args::{BackupCommand, CommonArgs, OutputFormat};
use crate::command::connect;
use crate::terminal::output::progress;
use crate::terminal::output::{self, Failure, Outcome, pairs, show, thousands};

/// Size of the chunks in which a file is read, bytes.
const CHUNK_BYTES: usize = 64 * 1024;
/// Maximum number of attempts to create a backup, which fails whenever a node stops.
const ATTEMPTS: u32 = 3;
/// Extension of an incomplete file.
const PARTIAL: &str = "partial";

/// Runs `phalanx backup ...`.
pub async fn run(command: BackupCommand, common: &CommonArgs) -> Outcome {
    match command {
        BackupCommand::Create { file, keep, without_access } => {
            let options = options_of(without_access);
            match BackupFolder::at(&file)? {
                Some(folder) => create_in(&folder, keep, options, common).await,
                None if keep.is_some() => Err(Failure::usage("--keep needs a folder: end its name with /")),
                None => create(&connect(common).await?.admin(), &file, options, common).await,
            }
        }
        BackupCommand::List { folder } => BackupFolder::open(&folder)?.print(common).await,
        BackupCommand::Verify { file } => check(&choose(file).await?, common).await,
        BackupCommand::Restore { file, without_access } => {
            restore(&choose(file).await?, options_of(without_access), common).await
        }
    }
}

fn options_of(without_access: bool) -> BackupOptions {
    let mut options = BackupOptions::default();
    options.without_access = without_access;
    options
}

/// The backup to read: a folder stands for its newest one.
async fn choose(file: PathBuf) -> Result<PathBuf, Failure> {
    let Some(folder) = BackupFolder::at(&file)? else { return Ok(file) };
    let newest = folder.newest().await?;
    output::note(&format!("the newest backup is {}", newest.display()));
    Ok(newest)
}

fn is_stdio(file: &Path) -> bool {
    file.as_os_str() == "-"
}

/// The object that a name such as `s3://BUCKET/KEY` stands for; `None` for a file.
fn parse_object(file: &Path) -> Result<Option<Object>, Failure> {
    let Some(name) = file.to_str().filter(|name| phalanx_bucket::is_object(name)) else { return Ok(None) };
    Object::new(name).map(Some).map_err(|error| file_error(file, &error))
}

fn file_error(file: &Path, error: &impl std::fmt::Display) -> Failure {
    Failure::new(format!("{}: {error}", file.display()))
}

/// A backup that was written.
#[derive(Serialize)]
pub struct Created {
    pub file: String,
    pub bytes: u64,
    pub rows: u64,
}

async fn create_in(
    folder: &BackupFolder,
    keep: Option<u32>,
    options: BackupOptions,
    common: &CommonArgs,
) -> Outcome {
    let admin = connect(common).await?.admin();
    let cluster = admin.status().await?.cluster_id;
    let cluster = cluster.ok_or_else(|| Failure::new("the cluster has not been formed yet"))?.to_string();
    let file = folder.next_file(&cluster);
    create(&admin, &file, options, common).await?;
    match keep {
        Some(keep) => folder.prune(&cluster, &file, keep).await,
        None => Ok(()),
    }
}

async fn create(admin: &Admin, file: &Path, options: BackupOptions, common: &CommonArgs) -> Outcome {
    if is_stdio(file) {
        let Some(mut out) = output::binary_stdout() else {
            return Err(Failure::usage("a backup is binary: redirect standard output to a file or a pipe"));
        };
        output::restrict_redirected_output();
        let chunks = admin.create_backup_with(options).await?.map_err(Failure::from);
        let made = write_backup(chunks, &mut out).await?;
        output::note(&format!("{} bytes written", thousands(made.bytes)));
        return Ok(());
    }
    let object = parse_object(file)?;
    if object.is_none() {
        check_folder(file).await?;
    }
    let mut attempt = 1;
    let created = loop {
        let made = match (admin.create_backup_with(options).await, &object) {
            (Ok(chunks), Some(object)) => to_object(chunks.map_err(Failure::from), object, file).await,
            (Ok(chunks), None) => to_file(chunks.map_err(Failure::from), file).await,
            (Err(error), _) => Err(error.into()),
        };
        match made {
            Err(failure) if attempt < ATTEMPTS && failure.exit_code == output::EXIT_FAILED => {
                output::note(&format!("{}; trying again", failure.message.replace('\n', " ")));
                attempt += 1;
            }
            made => break made?,
        }
    };
    show(common.output, &created, || format!("{}: {} bytes", created.file, thousands(created.bytes)))
}

fn folder_of(file: &Path) -> &Path {
    file.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Fails before the cluster starts a backup, because further attempts would meet the same error.
async fn check_folder(file: &Path) -> Result<(), Failure> {
    let folder = folder_of(file);
    match fs::metadata(folder).await {
        Ok(metadata) if metadata.is_dir() => Ok(()),
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(file_error(file, &error)),
        _ => Err(file_error(file, &format!("there is no folder {}: create it first", folder.display()))),
    }
}

/// Makes the new name of a file durable.
async fn sync_dir(file: &Path) -> io::Result<()> {
    fs::File::open(folder_of(file)).await?.sync_all().await
}

/// Creates a file that only its owner can read. A leftover file is removed first, because it may be readable
/// by others, or be a link.
async fn create_private(file: &Path) -> io::Result<fs::File> {
    match fs::remove_file(file).await {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(file).await,
    }
}

/// Writes a backup to a file, which gets its name only when it is complete.
pub async fn to_file(
    chunks: impl Stream<Item = Result<Bytes, Failure>>,
    file: &Path,
) -> Result<Created, Failure> {
    let partial = PathBuf::from(format!("{}.{PARTIAL}", file.display()));
    let written = async {
        let mut to = create_private(&partial).await.map_err(|error| file_error(&partial, &error))?;
        let made = write_backup(chunks, &mut to).await?;
        to.sync_all().await.map_err(|error| file_error(&partial, &error))?;
        Ok(made)
    };
    let made = match written.await {
        Ok(made) => made,
        Err(failure) => {
            // A partial file is not a backup. If it cannot be removed, its extension marks it as partial.
            let _ = fs::remove_file(&partial).await;
            return Err(failure);
        }
    };
    fs::rename(&partial, file).await.map_err(|error| file_error(file, &error))?;
    sync_dir(file).await.map_err(|error| file_error(file, &error))?;
    Ok(Created { file: file.display().to_string(), ..made })
}

/// Writes a backup to an object, which appears only when it is complete.
async fn to_object(
    chunks: impl Stream<Item = Result<Bytes, Failure>>,
    object: &Object,
    file: &Path,
) -> Result<Created, Failure> {
    let mut upload = object.upload().await.map_err(|error| file_error(file, &error))?;
    let made = match write_backup(chunks, upload.writer()).await {
        Ok(made) => made,
        Err(failure) => {
            if let Err(error) = upload.abort().await {
                output::note(&format!("{}: the store still has parts of it: {error}", file.display()));
            }
            return Err(failure);
        }
    };
    upload.finish().await.map_err(|error| file_error(file, &error))?;
    Ok(Created { file: file.display().to_string(), ..made })
}

/// Writes a backup as it arrives, and verifies it on the way.
async fn write_backup(
    chunks: impl Stream<Item = Result<Bytes, Failure>>,
    to: &mut (impl AsyncWrite + Unpin),
) -> Result<Created, Failure> {
    let mut chunks = std::pin::pin!(chunks);
    let mut reader = Reader::default();
    let mut rows = 0;
    let bar = progress::bar(None, "bytes saved:");
    let damaged = |error: phalanx_backup::Error| Failure::new(format!("the backup arrived damaged: {error}"));
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk?;
        reader.put(&chunk);
        while let Some(frame) = reader.next_frame().map_err(damaged)? {
            if let Frame::Rows(some) = frame {
                rows += some.rows.len() as u64;
            }
        }
        to.write_all(&chunk).await?;
        bar.inc(chunk.len() as u64);
    }
    to.flush().await?;
    bar.finish_and_clear();
    reader.finish().map_err(damaged)?;
    Ok(Created { file: String::new(), bytes: reader.bytes(), rows })
}

#[derive(Serialize)]
struct Checked {
    cluster: String,
    version: String,
    begun_ms: u64,
    queues: u64,
    messages: u64,
    bytes: u64,
}

async fn check(file: &Path, common: &CommonArgs) -> Outcome {
    let contents = if is_stdio(file) {
        verify(io::stdin().lock())
    } else if let Some(object) = parse_object(file)? {
        let from = object.download().await.map_err(|error| file_error(file, &error))?;
        let from = SyncIoBridge::new(from);
        let read = tokio::task::spawn_blocking(move || verify(from)).await;
        read.map_err(|error| file_error(file, &error))?
    } else {
        verify(std::fs::File::open(file).map_err(|error| file_error(file, &error))?)
    };
    let BackupContents { begin, queues, messages, bytes } =
        contents.map_err(|error| file_error(file, &error))?;
    let checked = Checked {
        cluster: begin.cluster.iter().map(|byte| format!("{byte:02x}")).collect(),
        version: begin.version,
        begun_ms: begin.begun_ms,
        queues,
        messages,
        bytes,
    };
    show(common.output, &checked, || {
        pairs(&[
            ("cluster", checked.cluster.clone()),
            ("version", checked.version.clone()),
            ("queues, topics, subscriptions, bindings", thousands(checked.queues)),
            ("messages", thousands(checked.messages)),
            ("bytes", thousands(checked.bytes)),
            ("state", "complete, can be restored".to_owned()),
        ])
    })
}

#[derive(Serialize)]
struct RestoredJson {
    queues: u64,
    topics: u64,
    subscriptions: u64,
    bindings: u64,
    records: u64,
    policies: u64,
    access_entries: u64,
    names_taken: u64,
    bytes: u64,
}

async fn restore(file: &Path, options: BackupOptions, common: &CommonArgs) -> Outcome {
    let from: Pin<Box<dyn AsyncRead + Send>> = if is_stdio(file) {
        Box::pin(tokio::io::stdin())
    } else if let Some(object) = parse_object(file)? {
        Box::pin(object.download().await.map_err(|error| file_error(file, &error))?)
    } else {
        Box::pin(fs::File::open(file).await.map_err(|error| file_error(file, &error))?)
    };
    let client = connect(common).await?;
    let bar = progress::bar(None, "bytes restored:");
    let counter = bar.clone();
    let chunks =
        chunks(from).inspect(move |chunk| counter.inc(chunk.as_ref().map_or(0, |chunk| chunk.len() as u64)));
    let restored = client.admin().restore_backup_with(chunks, options).await;
    bar.finish_and_clear();
    let restored = restored?;
    let json = RestoredJson {
        queues: restored.queues,
        topics: restored.topics,
        subscriptions: restored.subscriptions,
        bindings: restored.bindings,
        records: restored.records,
        policies: restored.policies,
        access_entries: restored.access_entries,
        names_taken: restored.names_taken,
        bytes: restored.bytes,
    };
    if common.output != OutputFormat::Json {
        output::note("messages that were in flight in the old cluster will be delivered again");
    }
    if json.names_taken > 0 {
        output::note(&format!(
            "{} policies or access entries of the backup existed here already: they keep their rules and \
             passwords, and have the access keys of the backup",
            json.names_taken
        ));
    }
    show(common.output, &json, || {
        let RestoredJson {
            queues, topics, subscriptions, bindings, records, policies, access_entries, ..
        } = json;
        format!(
            "restored: {queues} queues, {topics} topics, {subscriptions} subscriptions, {bindings} bindings, \
             {records} records, {policies} policies, {access_entries} access entries"
        )
    })
}

/// Reads a file in chunks, until its end or an error.
fn chunks(from: Pin<Box<dyn AsyncRead + Send>>) -> impl Stream<Item = io::Result<Bytes>> + Send + 'static {
    futures::stream::try_unfold(from, |mut from| async move {
        let mut chunk = BytesMut::with_capacity(CHUNK_BYTES);
        let count = from.read_buf(&mut chunk).await?;
        Ok((count > 0).then(|| (chunk.freeze(), from)))
    })
}
