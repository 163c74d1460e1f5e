#nullable enable
using System;
using System.Collections;
using System.Collections.Generic;
using System.Globalization;

namespace Agentscaler
{
    /// <summary>An appsettings.json read as .NET configuration: string values by case-insensitive paths such as
    /// "Performance:MaxConcurrentAgents".</summary>
    public sealed class AppSettings
    {
        private static readonly string[] Forms = { "c", @"hh\:mm" };
        private readonly Dictionary<string, string?> values = new Dictionary<string, string?>(StringComparer.OrdinalIgnoreCase);

        /// <summary>Reads a file's text.</summary>
        /// <exception cref="FormatException">It is not a JSON object, or two keys differ only in case.</exception>
        public static AppSettings Parse(string text)
        {
            var read = new AppSettings();
            var root = Json.Parse(text) as Dictionary<string, object?>;
            foreach (var member in root ?? throw new FormatException("the settings file must contain one JSON object"))
                read.Add(member.Key, member.Value);
            return read;
        }

        /// <summary>Overrides values with variables such as Performance__MaxConcurrentAgents. Null uses the process's environment.</summary>
        public AppSettings AddEnvironment(IDictionary? variables = null)
        {
            foreach (DictionaryEntry each in variables ?? Environment.GetEnvironmentVariables())
                values[((string)each.Key).Replace("__", ":")] = (string?)each.Value;
            return this;
        }

        /// <summary>The value at a path, or null if it is absent.</summary>
        public string? Text(string path) => values.TryGetValue(path, out var value) ? value : null;

        /// <summary>An integer of at least the given minimum, or null if it is absent.</summary>
        /// <exception cref="FormatException">The value is not such an integer.</exception>
        public int? Count(string path, int minimum) =>
            Text(path) == null ? (int?)null
            : int.TryParse(Text(path), NumberStyles.Integer, CultureInfo.InvariantCulture, out var count) && count >= minimum ? count
            : throw new FormatException(FormattableString.Invariant($"{path} must be a whole number, at least {minimum}, not \"{Text(path)}\""));

        /// <summary>A TimeSpan such as 00:15:00, or null if it is absent.</summary>
        /// <exception cref="FormatException">The value is invalid or negative. .NET would read a bare number or 25:00:00 as days.</exception>
        public TimeSpan? Span(string path) =>
            !(Text(path) is string text) ? (TimeSpan?)null
            : text.Contains(":") && TimeSpan.TryParseExact(text, Forms, CultureInfo.InvariantCulture, out var span)
            && span >= TimeSpan.Zero ? span
            : throw new FormatException($"{path} must be a TimeSpan such as 00:15:00, not \"{text}\"");

        private void Add(string path, object? value)
        {
            var index = 0;
            if (value is Dictionary<string, object?> members)
                foreach (var member in members)
                    Add(path + ":" + member.Key, member.Value);
            else if (value is List<object?> items)
                foreach (var item in items)
                    Add(path + ":" + index++.ToString(CultureInfo.InvariantCulture), item);
            else
                values.Add(path, Convert.ToString(value, CultureInfo.InvariantCulture));
        }
    }
}
