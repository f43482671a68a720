using System.Diagnostics;

namespace Phalanx.Harness;

static class Assert
{
    /// <summary>The limit for each wait. It only keeps a broken run from going on for ever.</summary>
    static readonly TimeSpan Timeout = TimeSpan.FromMinutes(2);
    const int PollIntervalMs = 100;

    public static void Equal<T>(T expected, T actual)
    {
        if (!Equals(expected, actual))
        {
            throw new Exception($"expected {expected}, but got {actual}");
        }
    }

    public static async Task<T> Throws<T>(Func<Task> action) where T : Exception
    {
        try
        {
            await action();
        }
        catch (T expected)
        {
            return expected;
        }
        throw new Exception($"expected {typeof(T).Name}, but nothing was thrown");
    }

    public static async Task Eventually(string what, Func<bool> condition)
    {
        for (var clock = Stopwatch.StartNew(); !condition(); await Task.Delay(PollIntervalMs))
        {
            if (clock.Elapsed > Timeout)
            {
                throw new TimeoutException($"waited in vain until {what}");
            }
        }
    }
}
