#nullable enable
using System;
using System.Collections.Generic;
using System.Linq;

namespace Agentscaler
{
    /// <summary>The values of tuning.json merged over the agent's defaults. Instances are immutable.</summary>
    public sealed class Settings
    {
        internal readonly long[] Values; // in the order of Tuning.Keys

        /// <summary>The agent's defaults. Omit the settings that it does not have.</summary>
        public Settings(
            long maxConcurrent = 1, long cacheMaxBytes = 0, long cacheTtlSeconds = 1, long failureRateThresholdPercent = 50,
            long waitDurationInOpenStateSeconds = 30, long slidingWindowSeconds = 60, long minimumNumberOfCalls = 10,
            long permittedCallsInHalfOpenState = 2)
        {
            Values = new[]
            {
                maxConcurrent, cacheMaxBytes, cacheTtlSeconds, failureRateThresholdPercent, waitDurationInOpenStateSeconds,
                slidingWindowSeconds, minimumNumberOfCalls, permittedCallsInHalfOpenState, 60,
            };
        }

        internal Settings(long[] values) => Values = values;

        /// <summary>Maximum number of concurrent runs.</summary>
        public long MaxConcurrent => Values[0];

        /// <summary>Maximum cache size in bytes. 0 disables the cache.</summary>
        public long CacheMaxBytes => Values[1];

        /// <summary>Time to live of a cache entry.</summary>
        public long CacheTtlSeconds => Values[2];

        /// <summary>Share of failed calls in the window at which the breaker opens.</summary>
        public long FailureRateThresholdPercent => Values[3];

        /// <summary>How long the breaker stays open before it allows trial calls.</summary>
        public long WaitDurationInOpenStateSeconds => Values[4];

        /// <summary>Maximum age of the calls in the window.</summary>
        public long SlidingWindowSeconds => Values[5];

        /// <summary>Minimum number of calls in the window before the breaker can open.</summary>
        public long MinimumNumberOfCalls => Values[6];

        /// <summary>Number of trial calls.</summary>
        public long PermittedCallsInHalfOpenState => Values[7];

        /// <summary>Time from the admission of a run until the cohort counters include it. The default is 60.</summary>
        public long HorizonSeconds => Values[8];
    }

    /// <summary>One valid tuning.json.</summary>
    public sealed class Tuning
    {
        private const int LengthMax = 64 * 1024; // the operator writes less than 1 KiB
        private const long GenerationMax = (1L << 53) - 1; // the largest integer that every JSON parser represents exactly

        /// <summary>The keys with the bounds of docs/tuning.schema.json.</summary>
        internal static readonly (string Path, long Minimum, long Maximum)[] Keys =
        {
            ("workers.maxConcurrent", 1, 10000), ("cache.maxBytes", 0, 1L << 40), ("cache.ttlSeconds", 1, 604800),
            ("circuitBreaker.failureRateThresholdPercent", 1, 100), ("circuitBreaker.waitDurationInOpenStateSeconds", 1, 3600),
            ("circuitBreaker.slidingWindowSeconds", 1, 3600), ("circuitBreaker.minimumNumberOfCalls", 1, 10000),
            ("circuitBreaker.permittedCallsInHalfOpenState", 1, 1000), ("measurement.horizonSeconds", 1, 86400),
        };

        internal Tuning(long generation, Settings settings, params string[] unknown)
        {
            Generation = generation;
            Settings = settings;
            Unknown = unknown;
        }

        /// <summary>The version number that the writer gave this file.</summary>
        public long Generation { get; }

        /// <summary>The file's values merged over the agent's defaults.</summary>
        public Settings Settings { get; }

        /// <summary>Dotted paths of the keys that this version ignores.</summary>
        public IReadOnlyList<string> Unknown { get; }

        /// <summary>Reads a tuning.json. Absent keys keep their defaults.</summary>
        /// <exception cref="FormatException">The text is not JSON, or violates the schema.</exception>
        public static Tuning Parse(string text, Settings defaults)
        {
            var root = Members("tuning.json", Json.Parse(text.Length <= LengthMax ? text : ""));
            root.TryGetValue("generation", out var generation);
            root.Remove("generation");
            var values = (long[])defaults.Values.Clone();
            var unknown = root.Keys.Where(key => !Keys.Any(known => known.Path.StartsWith(key + ".", StringComparison.Ordinal))).ToList();
            foreach (var section in root.Where(each => !unknown.Contains(each.Key)).ToList())
                foreach (var member in Members(section.Key, section.Value))
                {
                    var path = section.Key + "." + member.Key;
                    var at = Array.FindIndex(Keys, known => known.Path == path);
                    if (at < 0)
                        unknown.Add(path);
                    else
                        values[at] = Whole(path, member.Value, Keys[at].Minimum, Keys[at].Maximum);
                }
            return new Tuning(Whole("generation", generation, 1, GenerationMax), new Settings(values), unknown.ToArray());
        }

        private static Dictionary<string, object?> Members(string name, object? value) =>
            value as Dictionary<string, object?> ?? throw new FormatException(name + " must be an object");

        // JSON has one number type, so 12.0 is 12. Strings, booleans and null are rejected.
        private static long Whole(string path, object? value, long minimum, long maximum) =>
            value is double number && number == Math.Floor(number) && number >= minimum && number <= maximum
                ? (long)number
                : throw new FormatException(FormattableString.Invariant($"{path} must be a whole number from {minimum} to {maximum}"));
    }
}
