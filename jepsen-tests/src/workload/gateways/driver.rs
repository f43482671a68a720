//! Steers the process of a driver, and takes the events that it prints into the history.
//!
//! | The driver says | The run answers |
//! |---|---|
//! | `ready`: its queues exist | the time of the history, ns; and `stop` when the faults are over |
//! | `sent`: its producers have ended | `end` when its queues are empty |

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use phalanx_client::Client;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::sync::watch;

use crate::edn::Edn;
use crate::history::{Event, Facts, Function, Kind, OpenOperation, Process, Recorder};

/// A driver that owes a word for this long hangs: its own deadlines are shorter.
const ANSWER_DEADLINE: Duration = Duration::from_secs(300);
/// Consumers must empty the queues in this time. What `basic.get` took at a dead node returns after a minute.
const DRAIN_DEADLINE: Duration = Duration::from_secs(120);
/// Pause between two looks at a queue.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A driver that runs. Dropping it kills its process.
pub(super) struct Driver {
    child: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
    recorder: Recorder,
    /// By the driver's own numbers of processes.
    open: BTreeMap<u64, OpenOperation>,
    /// Those that its consumers empty.
    queues: Vec<String>,
}

impl Driver {
    pub(super) async fn start(mut command: Command, log: &Path, recorder: Recorder) -> io::Result<Self> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(File::create(log)?);
        // A signal from the terminal is for this program.
        let mut child = command.kill_on_drop(true).process_group(0).spawn()?;
        let input = child.stdin.take().expect("it is piped");
        let output = BufReader::new(child.stdout.take().expect("it is piped")).lines();
        let mut driver = Self { child, input, output, recorder, open: BTreeMap::new(), queues: Vec::new() };
        driver.expect(Some("ready")).await?;
        driver.say(&driver.recorder.now_ns().to_string()).await?;
        Ok(driver)
    }

    /// Records until the driver has ended.
    pub(super) async fn work(mut self, client: &Client, mut stop: watch::Receiver<bool>) -> io::Result<()> {
        self.record_during(async { drop(stop.wait_for(|stop| *stop).await) }).await?;
        self.say("stop").await?;
        self.expect(Some("sent")).await?;
        self.record_during(wait_until_empty(client, self.queues.clone(), self.recorder.clone())).await?;
        self.say("end").await?;
        self.expect(None).await?;
        let status = self.child.wait().await?;
        if status.success() { Ok(()) } else { Err(io::Error::other(status.to_string())) }
    }

    async fn say(&mut self, word: &str) -> io::Result<()> {
        self.input.write_all(format!("{word}\n").as_bytes()).await
    }

    async fn expect(&mut self, word: Option<&str>) -> io::Result<()> {
        let said = tokio::time::timeout(ANSWER_DEADLINE, self.next_word()).await??;
        if said.as_deref() == word { Ok(()) } else { Err(unexpected(said)) }
    }

    async fn record_during(&mut self, wait: impl Future<Output = ()>) -> io::Result<()> {
        tokio::select! {
            () = wait => Ok(()),
            said = self.next_word() => Err(unexpected(said?)),
        }
    }

    /// Records events up to a line that is none. `None`: the output has ended.
    async fn next_word(&mut self) -> io::Result<Option<String>> {
        loop {
            match self.output.next_line().await? {
                Some(line) if line.starts_with('{') => {
                    self.record(&line).map_err(|why| io::Error::other(format!("{why}: {line}")))?;
                }
                word => return Ok(word),
            }
        }
    }

    fn record(&mut self, line: &str) -> Result<(), String> {
        if self.recorder.is_full() {
            return Err("the history is full".to_owned());
        }
        let Event { kind, process, f, value, facts, .. } = Event::from_edn(&Edn::parse(line)?)?;
        match process {
            Process::Nemesis => {
                if f == Function::Queue && facts.note.as_deref() != Some("log") {
                    self.queues.extend(facts.queue.clone());
                }
                self.recorder.note(f, kind, facts);
            }
            Process::Client(process) if kind == Kind::Invoke => {
                self.open.insert(process, self.recorder.begin(f, value, facts));
            }
            Process::Client(process) => {
                let open = self.open.remove(&process).ok_or("nothing begins what ends here")?;
                self.recorder.end(open, kind, value, facts);
            }
        }
        Ok(())
    }
}

fn unexpected(said: Option<String>) -> io::Error {
    io::Error::other(said.map_or("it ended early".to_owned(), |word| format!("it said {word:?}")))
}

/// A message that only the run's own client can get is stranded for those of the gateway.
async fn wait_until_empty(client: &Client, queues: Vec<String>, recorder: Recorder) {
    let begin = Instant::now();
    for queue in queues {
        while !client.admin().queue_info(&queue).await.is_ok_and(|info| info.ready + info.leased == 0) {
            if begin.elapsed() > DRAIN_DEADLINE {
                let took_ms = Some(begin.elapsed().as_millis() as u64);
                let error = Some("through the gateway".to_owned());
                let facts = Facts { queue: Some(queue), took_ms, error, ..Facts::default() };
                recorder.note(Function::Drain, Kind::Fail, facts);
                break;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Index;
    use crate::workload::client::connect;

    /// Runs a shell script as a driver without queues.
    async fn drive(script: &str) -> io::Result<Index> {
        let (log, recorder) = (tempfile::NamedTempFile::new()?, Recorder::default());
        let mut command = Command::new("sh");
        command.args(["-c", &format!("echo ready; read time; read stop; {script}")]);
        let unused = connect(&["http://127.0.0.1:0".to_owned()], 0, true).unwrap();
        let driver = Driver::start(command, log.path(), recorder.clone()).await?;
        driver.work(&unused, watch::channel(true).1).await?;
        Ok(Index::new(&recorder.events()).unwrap())
    }

    #[tokio::test]
    async fn what_a_driver_prints_is_in_the_history_and_what_it_leaves_open_is_unknown() {
        let script = "echo '{:time 0 :type :invoke :process 7 :f :enqueue :value 1}'
                      echo '{:time 0 :type :invoke :process 8 :f :enqueue :value 2}'
                      echo sent; read end
                      echo '{:time 0 :type :ok :process 8 :f :enqueue :sequence 5}'";
        let index = drive(script).await.unwrap();
        let ops: Vec<_> = index.ops.iter().map(|op| (op.value, op.kind, op.facts.sequence)).collect();
        assert_eq!(ops, [(Some(1), Kind::Info, None), (Some(2), Kind::Ok, Some(5))]);
    }

    #[tokio::test]
    async fn a_driver_that_ends_early_or_badly_fails_the_run() {
        for (script, why) in [
            ("exit 0", "ended early"),
            ("echo sent; read end; exit 3", "status: 3"),
            ("echo '{:time 0 :type :ok :process 8 :f :ack}'", "nothing begins"),
        ] {
            let error = drive(script).await.unwrap_err().to_string();
            assert!(error.contains(why), "{script}: {error}");
        }
    }
}
