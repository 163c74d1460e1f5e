// An agent on ASP.NET Core: it calls a model and returns the model's response.
// With LEAK_BYTES_PER_RUN, it never frees that much memory of each run.
using System.Collections.Concurrent;

// A run needs this much memory at once. So at the heap limit, runs fail while /health still responds.
const int DocumentBytes = 4 << 20;

var builder = WebApplication.CreateBuilder(args);
builder.Configuration.AddJsonFile("/etc/agentscaler/appsettings.json", optional: true);
builder.Logging.SetMinimumLevel(LogLevel.Warning);
var settings = builder.Configuration;
var app = builder.Build();

var model = new HttpClient { BaseAddress = new Uri(settings["OPENAI_BASE_URL"] + "/") };
model.DefaultRequestHeaders.Authorization = new("Bearer", settings["OPENAI_API_KEY"]);
var leakBytes = settings.GetValue<int>("LEAK_BYTES_PER_RUN");
var leaked = new ConcurrentQueue<byte[]>();

app.MapGet("/health", () => new { connectionPoolSize = settings.GetValue<int?>("Performance:ConnectionPoolSize") });
app.MapPost("/run", async (CancellationToken aborted) =>
{
    if (leakBytes > 0)
        Leak();
    var call = new { model = "gpt-4o", messages = new[] { new { role = "user", content = "What is the weather in Lisbon?" } } };
    using var response = await model.PostAsJsonAsync("chat/completions", call, aborted);
    var text = await response.Content.ReadAsStringAsync(aborted);
    return Results.Text(text, statusCode: response.IsSuccessStatusCode ? 200 : 502);
});
app.Run();

void Leak()
{
    var document = new byte[DocumentBytes];
    Array.Fill(document, (byte)1); // memory that was never written does not count toward the container's limit
    leaked.Enqueue(document[..leakBytes]);
}
