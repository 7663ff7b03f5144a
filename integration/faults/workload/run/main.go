// Command run runs the client or the service of package workload. Its arguments are "client" or
// "service", and the configuration as JSON.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"os"

	"github.com/gavel-tx/gavel/integration/faults/workload"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func run(args []string) error {
	if len(args) != 2 {
		return errors.New("usage: run client|service CONFIG")
	}
	var config workload.Config
	if err := json.Unmarshal([]byte(args[1]), &config); err != nil {
		return err
	}
	if args[0] == "service" {
		return workload.RunService(config)
	}
	return workload.RunClient(context.Background(), config, os.Stdin, os.Stdout)
}
