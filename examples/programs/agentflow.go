// An agent for examples/agentflow.yaml. See docs/how-to/frameworks/agentflow.md.

package main

import (
	"encoding/json"
	"fmt"
	"log"
	"net/http"

	_ "github.com/agenticgokit/agenticgokit/plugins/memory/chromem"
	"github.com/agenticgokit/agenticgokit/v1beta"
)

func newAgent() (v1beta.Agent, error) {
	config, err := v1beta.LoadConfigFromTOML("/etc/agentscaler/agentflow.toml")
	if err != nil {
		return nil, err
	}
	config.LLM.Provider = "vllm" // the provider "openai" would bypass the proxy
	return v1beta.NewBuilder(config.Name).WithConfig(config).Build()
}

func run(w http.ResponseWriter, r *http.Request, agent v1beta.Agent, question string) error {
	result, err := agent.Run(r.Context(), question)
	if err != nil {
		return err
	}
	// If the model call after a tool fails, Run reports success and returns the tool call as the answer.
	if len(result.ToolCalls) > 0 && len(v1beta.ParseToolCalls(result.Content)) > 0 {
		return fmt.Errorf("the run ended without an answer")
	}
	return json.NewEncoder(w).Encode(map[string]string{"answer": result.Content})
}

func stream(w http.ResponseWriter, r *http.Request, agent v1beta.Agent, question string) error {
	chunks, err := agent.RunStream(r.Context(), question)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "text/event-stream")
	for chunk := range chunks.Chunks() {
		event, _ := json.Marshal(chunk)
		fmt.Fprintf(w, "data: %s\n\n", event)
		w.(http.Flusher).Flush()
	}
	return nil
}

func handler(serve func(http.ResponseWriter, *http.Request, v1beta.Agent, string) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var body struct{ Question string }
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		agent, err := newAgent()
		if err == nil {
			err = serve(w, r, agent, body.Question)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
		}
	}
}

func main() {
	http.HandleFunc("POST /run", handler(run))
	http.HandleFunc("POST /stream", handler(stream))
	http.HandleFunc("GET /health", func(http.ResponseWriter, *http.Request) {})
	log.Fatal(http.ListenAndServe(":8080", nil))
}
