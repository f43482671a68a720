global using System;
global using System.Collections.Generic;
global using System.Linq;
global using System.Threading;
global using System.Threading.Tasks;
using System.Reflection;

namespace Phalanx.Harness;

/// <summary>
/// Stands in for xUnit, which only NuGet has. Each public method of a class named <c>*Tests</c> is a test,
/// and returns a task. The class's constructor takes a cluster, which all tests with its type share.
/// </summary>
static class Runner
{
    static readonly TimeSpan TestTimeout = TimeSpan.FromMinutes(5);

    static async Task<int> Main(string[] arguments)
    {
        const BindingFlags Own = BindingFlags.Public | BindingFlags.Instance | BindingFlags.DeclaredOnly;
        var tests = typeof(Runner).Assembly.GetTypes()
            .Where(type => type.Name.EndsWith("Tests"))
            .SelectMany(type => type.GetMethods(Own))
            .Where(test => arguments.All(NameOf(test).Contains))
            .ToList();
        var failedCount = 0;
        foreach (var group in tests.GroupBy(FixtureOf))
        {
            using var fixture = (Cluster)Activator.CreateInstance(group.Key)!;
            foreach (var test in group)
            {
                failedCount += await Passes(test, fixture) ? 0 : 1;
            }
            if (failedCount > 0)
            {
                fixture.ShowLogs();
            }
        }
        Console.WriteLine($"{tests.Count - failedCount} of {tests.Count} tests have passed");
        return tests.Count > 0 && failedCount == 0 ? 0 : 1;
    }

    static async Task<bool> Passes(MethodInfo test, Cluster fixture)
    {
        try
        {
            var instance = Activator.CreateInstance(test.DeclaringType!, fixture);
            await Task.Run(test.CreateDelegate<Func<Task>>(instance)).WaitAsync(TestTimeout);
            Console.WriteLine($"ok {NameOf(test)}");
            return true;
        }
        catch (Exception failure)
        {
            Console.WriteLine($"FAILED {NameOf(test)}: {failure}");
            return false;
        }
    }

    static string NameOf(MethodInfo test) => $"{test.DeclaringType!.Name}.{test.Name}";

    static Type FixtureOf(MethodInfo test) =>
        test.DeclaringType!.GetConstructors().Single().GetParameters().Single().ParameterType;
}
