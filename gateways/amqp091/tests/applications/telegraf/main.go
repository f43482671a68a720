// Telegraf's own agent with only the plugins that the tests need: telegraf [--once] CONFIGURATION.
//
// The whole program has hundreds of plugins, which take far too long to download and compile. For the same
// reason, change the version with `go get` and `go build -mod=mod`: `go mod tidy` would fetch them all,
// because the agent's own tests import them.
package main

import (
	"context"
	"flag"
	"log"

	"github.com/influxdata/telegraf/agent"
	"github.com/influxdata/telegraf/config"
	_ "github.com/influxdata/telegraf/plugins/inputs/amqp_consumer"
	_ "github.com/influxdata/telegraf/plugins/inputs/rabbitmq"
	_ "github.com/influxdata/telegraf/plugins/inputs/tail"
	_ "github.com/influxdata/telegraf/plugins/outputs/amqp"
	_ "github.com/influxdata/telegraf/plugins/outputs/file"
	_ "github.com/influxdata/telegraf/plugins/parsers/influx"
	_ "github.com/influxdata/telegraf/plugins/serializers/influx"
	_ "github.com/influxdata/telegraf/plugins/serializers/json"
)

func main() {
	once := flag.Bool("once", false, "gather once, write the metrics, and exit")
	flag.Parse()
	settings := config.NewConfig()
	err := settings.LoadAll(flag.Arg(0))
	if err == nil && *once {
		err = agent.NewAgent(settings).Once(context.Background(), 0)
	} else if err == nil {
		err = agent.NewAgent(settings).Run(context.Background())
	}
	if err != nil {
		log.Fatal(err)
	}
}
