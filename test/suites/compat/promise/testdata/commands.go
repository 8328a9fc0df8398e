package main

import (
	"encoding/json"
	"os"

	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// This file is compiled into meshctl, which then prints its commands and flags, including hidden ones.
func init() {
	docker, err := command.NewDockerCli()
	if err != nil {
		panic(err)
	}
	facts := map[string]string{}
	var walk func(*cobra.Command)
	walk = func(c *cobra.Command) {
		flag := func(f *pflag.Flag) {
			facts[c.CommandPath()+": flag --"+f.Name] = f.Value.Type() + " " + f.DefValue
			if f.Shorthand != "" {
				facts[c.CommandPath()+": flag -"+f.Shorthand] = f.Name
			}
		}
		c.InheritedFlags().VisitAll(flag)
		c.LocalFlags().VisitAll(flag)
		for _, sub := range c.Commands() {
			for _, name := range append(sub.Aliases, sub.Name()) {
				facts[c.CommandPath()+": command "+name] = ""
			}
			walk(sub)
		}
	}
	root, _ := newRoot(docker)
	walk(root)
	if err := json.NewEncoder(os.Stdout).Encode(facts); err != nil {
		panic(err)
	}
	os.Exit(0)
}
