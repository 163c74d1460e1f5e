// Command mcp-go is an MCP server with the SDK's default options, which refuse a Service's name over loopback.
package main

import (
	"cmp"
	"context"
	"errors"
	"log"
	"net/http"
	"os"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"
)

type question struct {
	Prompt string `json:"prompt"`
}

func chat(_ context.Context, _ *mcp.CallToolRequest, asked question) (*mcp.CallToolResult, any, error) {
	time.Sleep(50 * time.Millisecond)
	if asked.Prompt == "raise" {
		return nil, nil, errors.New("the database is down")
	}
	return &mcp.CallToolResult{Content: []mcp.Content{&mcp.TextContent{Text: asked.Prompt}}}, nil, nil
}

func main() {
	server := mcp.NewServer(&mcp.Implementation{Name: "assistant", Version: "1"}, nil)
	mcp.AddTool(server, &mcp.Tool{Name: "chat"}, chat)
	http.Handle("/mcp", mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return server }, nil))
	log.Fatal(http.ListenAndServe(":"+cmp.Or(os.Getenv("PORT"), "8000"), nil))
}
