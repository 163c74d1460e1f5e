#nullable enable
using System;
using System.Collections.Generic;
using System.Diagnostics;
using System.Globalization;
using System.Linq;
using System.Threading;

namespace Agentscaler
{
    /// <summary>Records runs for the cohort counters of the agent contract. It is thread-safe.</summary>
    public sealed class Cohorts
    {
        private const double SpeedMax = 1000;
        private const double BatchesPerHorizon = 1000; // bounds the memory, and delays a run by at most 0.1% of the horizon
        private static readonly int[] Levels = { 1, 2, 3, 4, 5, 6, 8, 10, 12, 16, 20, 24, 32, 40, 48, 64, 96, 128 };
        private readonly Func<long> latestHorizon;
        private readonly Func<double> clock;
        private readonly LinkedList<Batch> pending = new LinkedList<Batch>(); // also the lock for all state
        private readonly Batch totals = new Batch();
        private double horizon;
        private int running;

        /// <summary>Creates a recorder without runs.</summary>
        /// <param name="horizonSeconds">Returns the watcher's HorizonSeconds.</param>
        public Cohorts(Func<long> horizonSeconds) : this(horizonSeconds, () => (double)Stopwatch.GetTimestamp() / Stopwatch.Frequency) { }

        internal Cohorts(Func<long> horizonSeconds, Func<double> clock)
        {
            latestHorizon = horizonSeconds;
            this.clock = clock;
        }

        internal int PendingBatches => pending.Count;

        /// <summary>Records that a run has got its worker. Dispose of the result when the run ends.</summary>
        public Run Start()
        {
            lock (pending)
            {
                var now = Advance();
                if (pending.Last == null || now >= pending.Last.Value.ClosesAt)
                    pending.AddLast(new Batch { ClosesAt = now + horizon / BatchesPerHorizon });
                var found = Array.BinarySearch(Levels, 0, Levels.Length - 1, ++running);
                var level = found < 0 ? ~found : found;
                var batch = pending.Last!.Value;
                batch.Runs[level]++; // with the speed 1, whose logarithm is 0, unless it succeeds in time
                return new Run(succeeded => Finish(batch, level, now, succeeded));
            }
        }

        /// <summary>The cohort counters in the Prometheus text format.</summary>
        public string Metrics()
        {
            lock (pending)
            {
                Advance();
                return Counter("runs", "Runs whose horizon has passed, by the concurrency at their admission.", totals.Runs)
                    + Counter("log_speed", "Sum of ln(horizon / duration) of those runs.", totals.LogSpeed)
                    + Counter("log_speed_squares", "Sum of the squares of ln(horizon / duration) of those runs.", totals.Squares);
            }
        }

        private static string Counter(string kind, string help, params double[] values)
        {
            var name = $"agent_cohort_{kind}_total";
            var samples = values.Select((value, at) => name + (values.Length == 1 ? " " : "{concurrency=\"" + Levels[at] + "\"} ")
                + value.ToString("R", CultureInfo.InvariantCulture) + "\n");
            return $"# HELP {name} {help}\n# TYPE {name} counter\n" + string.Concat(samples);
        }

        private void Finish(Batch batch, int level, double admittedAt, bool succeeded)
        {
            lock (pending)
            {
                running--;
                var seconds = Advance() - admittedAt;
                if (!succeeded || seconds >= horizon)
                    return;
                var logSpeed = Math.Log(Math.Min(SpeedMax, horizon / seconds));
                batch.LogSpeed[level] += logSpeed; // after a change of the horizon, nothing reads this batch
                batch.Squares += logSpeed * logSpeed;
            }
        }

        // Counts the batches that are due, drops the others if the horizon has changed, and returns the time.
        private double Advance()
        {
            var now = clock();
            for (; pending.First != null && pending.First.Value.ClosesAt + horizon <= now; pending.RemoveFirst())
            {
                for (var level = 0; level < Levels.Length; level++)
                {
                    totals.Runs[level] += pending.First.Value.Runs[level];
                    totals.LogSpeed[level] += pending.First.Value.LogSpeed[level];
                }
                totals.Squares += pending.First.Value.Squares;
            }
            var latest = latestHorizon();
            if (latest != horizon)
                pending.Clear();
            horizon = latest;
            return now;
        }

        /// <summary>A run in flight. If it is disposed of without Succeed, it counts as failed or abandoned.</summary>
        public sealed class Run : IDisposable
        {
            private Action<bool>? finish;

            internal Run(Action<bool> finish) => this.finish = finish;

            /// <summary>Ends the run as a success, unless it has ended.</summary>
            public void Succeed() => Interlocked.Exchange(ref finish, null)?.Invoke(true);

            /// <summary>Ends the run as a failure, unless it has ended.</summary>
            public void Dispose() => Interlocked.Exchange(ref finish, null)?.Invoke(false);
        }

        // The sums over the runs that were admitted within a short time.
        private sealed class Batch
        {
            public readonly double[] Runs = new double[Levels.Length], LogSpeed = new double[Levels.Length];
            public double ClosesAt, Squares;
        }
    }
}
