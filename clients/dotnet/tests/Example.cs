using System;
using System.Threading;
using System.Threading.Tasks;

namespace Agentscaler.Tests
{
    /// <summary>The example of the README.</summary>
    internal static class Example
    {
        public static async Task Run(CancellationToken stop)
        {
            var defaults = new Settings(maxConcurrent: 8, cacheMaxBytes: 64 << 20, cacheTtlSeconds: 900);
            var watcher = new SettingsWatcher<(long Workers, TimeSpan Lifetime)>(
                "testdata", defaults, "appsettings.json", // null if there is no such file
                bind: (common, own) => (
                    own.Count("ParallelToolExecutor:MaxConcurrency", 1) ?? common.MaxConcurrent,
                    own.Span("ResponseCache:DefaultExpiration") ?? TimeSpan.FromSeconds(common.CacheTtlSeconds)),
                apply: settings => Console.WriteLine(settings)); // resize your pool here, and return when it is done
            watcher.Poll(); // load the current settings before the first run
            Console.WriteLine(watcher.Metrics()); // serve this with your own metrics
            await watcher.Run(stop); // keeps polling; omit it if settings apply only at startup
        }
    }
}
