using System.Collections.Concurrent;

namespace Phalanx.Harness;

/// <summary>What senders were confirmed and what consumers got, in order and with repeats.</summary>
sealed class Ledger
{
    public ConcurrentQueue<string> Confirmed { get; } = new();
    public ConcurrentQueue<string> Received { get; } = new();

    /// <summary>Stop the senders first, but not the consumers.</summary>
    public Task ExpectNothingLost() => Assert.Eventually(
        "each confirmed message is received",
        () => !Confirmed.IsEmpty && !Confirmed.Except(Received).Any());
}
