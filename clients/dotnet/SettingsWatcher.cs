#nullable enable
using System;
using System.IO;
using System.Linq;
using System.Text;
using System.Threading;
using System.Threading.Tasks;

namespace Agentscaler
{
    /// <summary>Applies the settings of a directory whenever they change: tuning.json and the framework's own
    /// file. It opens the files by path four times a second and compares contents. This is cheap and detects the swap of
    /// the symlink ..data in a ConfigMap volume, which FileSystemWatcher misses.</summary>
    /// <typeparam name="T">The agent's settings type, bound from both files.</typeparam>
    public sealed class SettingsWatcher<T>
    {
        private static readonly TimeSpan PollInterval = TimeSpan.FromSeconds(0.25);
        private static readonly Encoding StrictUtf8 = new UTF8Encoding(false, true);
        private readonly string directory;
        private readonly string?[] names;
        private readonly Settings defaults;
        private readonly Func<Settings, AppSettings, T> bind;
        private readonly Action<T> apply;
        private string?[] seen = { null, null };
        private long generation, errors, horizonSeconds;

        /// <summary>Creates a watcher. It reads no file until Poll or Run is called.</summary>
        /// <param name="directory">The settings directory. Null means AGENTSCALER_SETTINGS_DIR, or else /etc/agentscaler.</param>
        /// <param name="defaults">The agent's default settings.</param>
        /// <param name="native">Name of the framework's own file, or null if there is none.</param>
        /// <param name="bind">Builds the agent's settings from both files. It throws FormatException for an invalid value.</param>
        /// <param name="apply">Returns after the settings have been applied.</param>
        public SettingsWatcher(
            string? directory, Settings defaults, string? native, Func<Settings, AppSettings, T> bind, Action<T> apply)
        {
            this.directory = directory ?? Environment.GetEnvironmentVariable("AGENTSCALER_SETTINGS_DIR") ?? "/etc/agentscaler";
            this.defaults = defaults;
            horizonSeconds = defaults.HorizonSeconds;
            this.bind = bind;
            this.apply = apply;
            names = new[] { "tuning.json", native };
        }

        /// <summary>Receives a line when settings are applied or invalid. The default is standard error.</summary>
        public Action<string> Log { get; set; } = Console.Error.WriteLine;

        /// <summary>The applied horizon, for Cohorts. Any thread can read it.</summary>
        public long HorizonSeconds => Interlocked.Read(ref horizonSeconds);

        /// <summary>The watcher's own two metrics in the Prometheus text format.</summary>
        public string Metrics() => FormattableString.Invariant(
$@"# HELP agent_tuning_applied_generation Generation of the applied settings, or 0 if no settings file has been applied.
# TYPE agent_tuning_applied_generation gauge
agent_tuning_applied_generation {Interlocked.Read(ref generation)}
# HELP agent_tuning_errors_total Settings files that were unreadable or invalid, counted once per distinct content.
# TYPE agent_tuning_errors_total counter
agent_tuning_errors_total {Interlocked.Read(ref errors)}
");

        /// <summary>Polls until it is cancelled.</summary>
        public async Task Run(CancellationToken stop)
        {
            for (; !stop.IsCancellationRequested; await Task.Delay(PollInterval, stop).ContinueWith(_ => { }).ConfigureAwait(false))
                Poll();
        }

        /// <summary>Applies changed settings. Call it once before the agent serves, and never concurrently with Run.
        /// Missing and unchanged files have no effect. If either file is invalid, neither is applied.</summary>
        public void Poll()
        {
            var contents = Read();
            if (contents.SequenceEqual(seen))
                return;
            for (var again = Read(); !again.SequenceEqual(contents); again = Read())
                contents = again; // ..data was swapped between the two files
            seen = contents;
            Tuning tuning;
            T settings;
            try
            {
                tuning = contents[0] is string text ? Tuning.Parse(text, defaults) : new Tuning(0, defaults);
                settings = bind(tuning.Settings, AppSettings.Parse(contents[1] ?? "{}"));
            }
            catch (Exception error) when (error is FormatException || error is ArgumentException)
            {
                Interlocked.Increment(ref errors);
                Log("Cannot apply the settings, so the previous ones are kept: " + error.Message);
                return;
            }
            apply(settings);
            Interlocked.Exchange(ref horizonSeconds, tuning.Settings.HorizonSeconds);
            Interlocked.Exchange(ref generation, tuning.Generation); // set last, because it reports that everything was applied
            var unknown = tuning.Unknown.Count == 0 ? "" : " Ignoring unknown keys: " + string.Join(", ", tuning.Unknown);
            Log($"Applied settings generation {generation}.{unknown}");
        }

        private string?[] Read() => names.Select((name, at) => name == null ? null : Read(name, seen[at])).ToArray();

        private string? Read(string name, string? last)
        {
            try
            {
                return StrictUtf8.GetString(File.ReadAllBytes(Path.Combine(directory, name)));
            }
            catch (Exception error) when (error is FileNotFoundException || error is DirectoryNotFoundException)
            {
                return last; // the mount is optional, so a missing file keeps its last content
            }
            catch (Exception error) when (error is IOException || error is UnauthorizedAccessException || error is ArgumentException)
            {
                return error.Message; // not valid JSON, so the file counts as invalid
            }
        }
    }
}
