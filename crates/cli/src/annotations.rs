//! Annotations of queues, topics, subscriptions and bindings: the flag that changes them, and how they are
//! printed and written to files.

use clap::Args;
use phalanx_client::Annotations;
pub use phalanx_formats::annotations::DeclaredAnnotations;
use phalanx_formats::escape::escape_line;
use phalanx_formats::parse::header;

use crate::terminal::output::thousands;

/// Maximum size of a value that tables show, in bytes.
const SHOWN_BYTES_MAX: usize = 100;

/// The flag `--annotation`.
#[derive(Clone, Debug, Default, Args)]
pub struct AnnotationArgs {
    /// Attach metadata for other programs to read; may be repeated. Phalanx stores it without interpreting
    /// it. An empty value removes the key.
    #[arg(long = "annotation", value_name = "KEY=VALUE", value_parser = annotation)]
    annotations: Vec<(String, String)>,
}

fn annotation(text: &str) -> Result<(String, String), String> {
    header(text).map_err(|_| "expected KEY=VALUE".to_owned())
}

impl AnnotationArgs {
    /// The annotations for a resource that is being created.
    pub fn for_new(&self) -> Annotations {
        self.applied_to(&Annotations::new()).unwrap_or_default()
    }

    /// The annotations after the change; `None` without the flag.
    pub fn applied_to(&self, current: &Annotations) -> Option<Annotations> {
        let mut annotations = current.clone();
        for (key, value) in &self.annotations {
            if value.is_empty() {
                annotations.remove(key);
            } else {
                annotations.insert(key.clone(), value.clone().into());
            }
        }
        (!self.annotations.is_empty()).then_some(annotations)
    }
}

/// One human-readable line for each annotation.
pub fn describe(annotations: &Annotations) -> Vec<String> {
    let describe_one = |(key, value): (&String, &bytes::Bytes)| {
        let key = escape_line(key);
        match std::str::from_utf8(value) {
            Ok(text) if text.len() <= SHOWN_BYTES_MAX => {
                format!("annotation {key}: {}", escape_line(text))
            }
            _ => format!(
                "annotation {key}: {} bytes (--output json shows them)",
                thousands(value.len() as u64)
            ),
        }
    };
    annotations.iter().map(describe_one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn annotations(all: &[(&str, &'static [u8])]) -> Annotations {
        all.iter().map(|(key, value)| ((*key).to_owned(), (*value).into())).collect()
    }

    #[test]
    fn whatever_is_written_reads_back_as_it_was() {
        let all = annotations(&[
            ("team", b"billing"),
            ("empty", b""),
            ("raw", b"\xff\x00"),
            ("raw_base64", b"text"),
            ("_base64", b"\xfe"),
        ]);
        let json = serde_json::to_string(&DeclaredAnnotations(all.clone())).unwrap();
        assert!(json.contains(r#""team":"billing""#) && json.contains(r#""raw_base64":"/wA=""#), "{json}");
        assert_eq!(serde_json::from_str::<DeclaredAnnotations>(&json).unwrap().0, all);
        let error = |text: &str| serde_json::from_str::<DeclaredAnnotations>(text).unwrap_err().to_string();
        assert!(error(r#"{"a":"b","a_base64":"Yg=="}"#).contains("both a and a_base64"));
        assert!(error(r#"{"a_base64":"*"}"#).contains("a_base64"));
    }

    #[test]
    fn the_flag_sets_and_removes_single_keys() {
        let flags = |all: &[(&str, &str)]| AnnotationArgs {
            annotations: all.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
        };
        let current = annotations(&[("a", b"1"), ("b", b"2")]);
        assert_eq!(flags(&[]).applied_to(&current), None);
        let changed = flags(&[("a", ""), ("c", "3"), ("gone", "")]).applied_to(&current);
        assert_eq!(changed, Some(annotations(&[("b", b"2"), ("c", b"3")])));
        assert_eq!(flags(&[("c", "3"), ("d", "")]).for_new(), annotations(&[("c", b"3")]));
    }
}
