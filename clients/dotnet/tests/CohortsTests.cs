using System;
using System.Collections.Generic;
using System.Globalization;
using System.IO;
using System.Linq;
using Members = System.Collections.Generic.Dictionary<string, object>;

namespace Agentscaler.Tests
{
    public sealed class CohortsTests
    {
        private double now;
        private long horizon = 60;

        public void TheSharedCasesPassInACultureWithADecimalComma()
        {
            var file = (Members)Json.Parse(File.ReadAllText("../testdata/cohorts.json"))!;
            CultureInfo.CurrentCulture = Tests.DecimalComma;
            try
            {
                foreach (var each in (Members)file["cases"])
                    Play(each.Key, ((List<object>)each.Value).Cast<Members>());
            }
            finally
            {
                CultureInfo.CurrentCulture = CultureInfo.InvariantCulture;
            }
        }

        public void OnlyTheFirstEndOfARunCounts()
        {
            var cohorts = new Cohorts(() => horizon, () => now);
            using (var run = cohorts.Start())
            {
                now = 10;
                run.Succeed();
                run.Succeed();
            }
            cohorts.Start();
            cohorts.Start();
            now = 100;
            Expect("two ends", cohorts, (Members)Json.Parse("{\"1\": [6, 1], \"2\": [1]}")!);
        }

        public void MemoryIsBoundedWithoutScrapes()
        {
            var cohorts = new Cohorts(() => horizon, () => now);
            for (; now < 200; now += 0.001)
                cohorts.Start().Succeed();
            Tests.Equal(true, cohorts.PendingBatches <= 1002, "bounded");
        }

        public void TheWatcherReportsTheHorizonOfTheFileOrTheDefault()
        {
            var directory = Directory.CreateDirectory(Path.Combine(Path.GetTempPath(), "settings-" + Guid.NewGuid()));
            var watcher = new SettingsWatcher<int>(directory.FullName, new Settings(), null, (common, own) => 0, _ => { }) { Log = _ => { } };
            var horizons = new[] { "{\"horizonSeconds\": 0}", "{\"horizonSeconds\": 20}", "{}" }.Select(section =>
            {
                File.WriteAllText(Path.Combine(directory.FullName, "tuning.json"), "{\"generation\": 1, \"measurement\": " + section + "}");
                watcher.Poll();
                return watcher.HorizonSeconds;
            }).ToList();
            directory.Delete(true);
            Tests.Equal("60,20,60", string.Join(",", horizons));
        }

        private void Play(string name, IEnumerable<Members> steps)
        {
            horizon = 60;
            var cohorts = new Cohorts(() => horizon, () => now);
            var runs = new List<Cohorts.Run>();
            foreach (var step in steps)
            {
                now = (double)step["at"];
                if (step.ContainsKey("start"))
                    runs.AddRange(Enumerable.Range(0, Convert.ToInt32(step["start"])).Select(_ => cohorts.Start()));
                else if (step.ContainsKey("succeed"))
                    runs[Convert.ToInt32(step["succeed"])].Succeed();
                else if (step.ContainsKey("fail"))
                    runs[Convert.ToInt32(step["fail"])].Dispose();
                else if (step.ContainsKey("horizon"))
                    horizon = Convert.ToInt64(step["horizon"]);
                else
                    Expect(name, cohorts, (Members)step["expect"]);
            }
        }

        // Compares all series with the speeds of the counted runs, by level.
        private static void Expect(string name, Cohorts cohorts, Members speeds)
        {
            var rest = cohorts.Metrics().Split('\n').Where(line => line != "" && line[0] != '#').Select(line => line.Split(' '))
                .ToDictionary(parts => parts[0], parts => double.Parse(parts[1], NumberStyles.Float, CultureInfo.InvariantCulture));
            Tests.Equal(37, rest.Count, name);
            foreach (var level in speeds)
                foreach (var logSpeed in ((List<object>)level.Value).Select(speed => Math.Log((double)speed)))
                {
                    rest["agent_cohort_runs_total{concurrency=\"" + level.Key + "\"}"]--;
                    rest["agent_cohort_log_speed_total{concurrency=\"" + level.Key + "\"}"] -= logSpeed;
                    rest["agent_cohort_log_speed_squares_total"] -= logSpeed * logSpeed;
                }
            Tests.Equal("", string.Join(" ", rest.Where(each => !(Math.Abs(each.Value) < 1e-6))), name + ": the difference");
        }
    }
}
