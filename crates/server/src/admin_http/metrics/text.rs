//! A page of metrics, built from values that are read during the scrape. The crate `prometheus` encodes it,
//! as it does for the gateways.
//!
//! The node does not use that crate's registry, because most values already exist in the node's state and
//! need no second copy.

use prometheus::TextEncoder;
use prometheus::proto::{Bucket, Counter, Gauge, Histogram, LabelPair, Metric, MetricFamily, MetricType};

use crate::platform::histogram::{BUCKET_BOUNDS_US, HistogramTotals};

/// `Content-Type` of a page.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// A page of metrics.
#[derive(Debug, Default)]
pub struct MetricsPage {
    text: String,
}

/// Takes the samples of one metric, and writes them when it is dropped. Each set of labels may be used once.
pub struct Samples<'a> {
    page: &'a mut MetricsPage,
    family: MetricFamily,
}

/// Label sets that several metrics share, so that their strings are copied only once per scrape.
pub struct LabelSets(Vec<Metric>);

/// Names and values of labels.
pub type Labels<'a> = &'a [(&'static str, &'a str)];

impl MetricsPage {
    /// Begins a metric that goes up and down.
    pub fn gauge(&mut self, name: &'static str, help: &str) -> Samples<'_> {
        self.begin(name, MetricType::GAUGE, help)
    }

    /// Begins a metric that only rises while the node runs.
    pub fn counter(&mut self, name: &'static str, help: &str) -> Samples<'_> {
        self.begin(name, MetricType::COUNTER, help)
    }

    /// Adds a histogram of durations, in seconds.
    pub fn histogram(&mut self, name: &'static str, help: &str, times: &HistogramTotals) {
        let mut below = 0;
        let buckets = BUCKET_BOUNDS_US.iter().zip(times.buckets).map(|(bound_us, count)| {
            below += count;
            let mut bucket = Bucket::default();
            bucket.set_upper_bound(seconds(*bound_us));
            bucket.set_cumulative_count(below);
            bucket
        });
        let mut histogram = Histogram::default();
        histogram.set_bucket(buckets.collect());
        histogram.set_sample_count(times.buckets.iter().sum());
        histogram.set_sample_sum(seconds(times.sum_us));
        let mut sample = Metric::default();
        sample.set_histogram(histogram);
        self.begin(name, MetricType::HISTOGRAM, help).family.mut_metric().push(sample);
    }

    /// The text of the page.
    #[must_use]
    pub fn into_text(self) -> String {
        self.text
    }

    fn begin(&mut self, name: &'static str, kind: MetricType, help: &str) -> Samples<'_> {
        let mut family = MetricFamily::default();
        family.set_name(name.to_owned());
        family.set_help(help.to_owned());
        family.set_field_type(kind);
        Samples { page: self, family }
    }
}

impl Samples<'_> {
    /// Adds one sample.
    pub fn add(&mut self, labels: Labels<'_>, value: impl SampleValue) -> &mut Self {
        let mut sample = labelled(labels);
        set_value(&mut sample, self.family.get_field_type(), value.into_f64());
        self.family.mut_metric().push(sample);
        self
    }

    /// Writes the metric with one of `values` for each set of labels, in their order, as its only samples.
    pub fn write_all(mut self, sets: &mut LabelSets, values: impl Iterator<Item = f64>) {
        for (sample, value) in sets.0.iter_mut().zip(values) {
            set_value(sample, self.family.get_field_type(), value);
        }
        self.family.set_metric(std::mem::take(&mut sets.0));
        sets.0 = self.write();
    }

    /// Writes the samples, and returns them.
    fn write(&mut self) -> Vec<Metric> {
        // It fails only for a metric without samples, which is left out.
        let _ = TextEncoder::new().encode_utf8(std::slice::from_ref(&self.family), &mut self.page.text);
        self.family.take_metric()
    }
}

impl Drop for Samples<'_> {
    fn drop(&mut self) {
        self.write();
    }
}

impl LabelSets {
    /// The sets, in this order.
    pub fn new<'a, const N: usize>(sets: impl Iterator<Item = [(&'static str, &'a str); N]>) -> Self {
        Self(sets.map(|labels| labelled(&labels)).collect())
    }
}

/// A number of any type. Prometheus keeps all as `f64`.
pub trait SampleValue {
    /// The nearest `f64`.
    fn into_f64(self) -> f64;
}

macro_rules! sample_values {
    ($($number:ty),*) => {
        $(impl SampleValue for $number {
            fn into_f64(self) -> f64 {
                self as f64
            }
        })*
    };
}

sample_values!(u8, i32, u32, u64, usize, f64);

fn labelled(labels: Labels<'_>) -> Metric {
    let pair = |(name, value): &(&str, &str)| {
        let mut pair = LabelPair::default();
        pair.set_name((*name).to_owned());
        pair.set_value((*value).to_owned());
        pair
    };
    Metric::from_label(labels.iter().map(pair).collect())
}

fn set_value(sample: &mut Metric, kind: MetricType, value: f64) {
    if kind == MetricType::COUNTER {
        let mut counter = Counter::default();
        counter.set_value(value);
        sample.set_counter(counter);
    } else {
        let mut gauge = Gauge::default();
        gauge.set_value(value);
        sample.set_gauge(gauge);
    }
}

fn seconds(us: u64) -> f64 {
    us as f64 / 1e6
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_stand_behind_their_head_with_labels_escaped() {
        let mut page = MetricsPage::default();
        page.gauge("depth", "Messages.").add(&[("queue", "a \"b\" \\"), ("kind", "x\ny")], 3).add(&[], 0.5);
        let expected = "# HELP depth Messages.\n# TYPE depth gauge\n\
            depth{queue=\"a \\\"b\\\" \\\\\",kind=\"x\\ny\"} 3\ndepth 0.5\n";
        assert_eq!(page.into_text(), expected);
    }

    #[test]
    fn metrics_that_share_their_labels_have_values_of_their_own() {
        let mut page = MetricsPage::default();
        let mut queues = LabelSets::new([[("queue", "a")], [("queue", "b")]].into_iter());
        page.gauge("depth", "Now.").write_all(&mut queues, [1.0, 2.0].into_iter());
        page.counter("sent", "Ever.").write_all(&mut queues, [3.0, 4e15].into_iter());
        let expected = "# HELP depth Now.\n# TYPE depth gauge\ndepth{queue=\"a\"} 1\ndepth{queue=\"b\"} 2\n\
            # HELP sent Ever.\n# TYPE sent counter\n\
            sent{queue=\"a\"} 3\nsent{queue=\"b\"} 4000000000000000\n";
        assert_eq!(page.into_text(), expected);
    }

    #[test]
    fn buckets_of_a_histogram_count_all_that_is_below_them() {
        let mut times = HistogramTotals { sum_us: 1_500_000, ..HistogramTotals::default() };
        times.buckets[0] = 2;
        times.buckets[2] = 3;
        times.buckets[BUCKET_BOUNDS_US.len()] = 1;
        let mut page = MetricsPage::default();
        page.histogram("took", "Time.", &times);
        let text = page.into_text();
        for line in [
            "took_bucket{le=\"0.0001\"} 2",
            "took_bucket{le=\"0.00025\"} 2",
            "took_bucket{le=\"10\"} 5",
            "took_bucket{le=\"+Inf\"} 6",
            "took_sum 1.5",
            "took_count 6",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is not in {text}");
        }
    }
}
