//! Measures the time of the operations that have a budget: `cargo bench -p phalanx-budget`.

use criterion::{BatchSize, Criterion, Throughput, criterion_group, criterion_main};
use phalanx_budget::{OPERATIONS, ROUND_MESSAGES, ROUNDS_MAX};

fn operations(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("operations");
    group.throughput(Throughput::Elements((ROUND_MESSAGES * ROUNDS_MAX) as u64));
    for operation in OPERATIONS {
        group.bench_function(operation.name, |bencher| {
            let all = |mut round: phalanx_budget::Round| {
                for _ in 0..ROUNDS_MAX {
                    round();
                }
                round
            };
            bencher.iter_batched(operation.prepare, all, BatchSize::PerIteration);
        });
    }
    group.finish();
}

criterion_group!(benches, operations);
criterion_main!(benches);
