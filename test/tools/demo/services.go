package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// composeFile is an ordinary Compose file, apart from the name of its image.
const composeFile = `name: shop
services:
  web:
    image: upload://busybox
    command: httpd -f -p 80 -h /www
    volumes:
      - ./www:/www:ro
    healthcheck:
      test: wget -qO /dev/null http://localhost/
      interval: 2s
      timeout: 30s
    deploy:
      replicas: 2
      update_config:
        monitor: 2s
`

// runServices deploys a Compose file without a registry, updates it, and lets a bad version roll back.
func runServices(ctx context.Context, env *environment) error {
	dir, err := os.MkdirTemp("", "mezzo-demo-shop")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	file, archive, page := filepath.Join(dir, "compose.yaml"), filepath.Join(dir, "busybox.tar"), filepath.Join(dir, "www/index.html")
	if err := errors.Join(writeImage(archive), os.Mkdir(filepath.Dir(page), 0o755)); err != nil {
		return err
	}
	deploy := func(compose, text string) error {
		if err := errors.Join(os.WriteFile(file, []byte(compose), 0o644), os.WriteFile(page, []byte(text+"\n"), 0o644)); err != nil {
			return err
		}
		return env.mezzo(ctx, "up", "-f", file)
	}
	visit := func(want string) error {
		return env.mezzo(ctx, "run", "-q", "--network=shop_default", "upload://busybox", "sh", "-c", "wget -qO- http://web | grep "+want)
	}

	heading("An image goes to the master, so that no registry is needed")
	if err := env.mezzo(ctx, "image", "push", archive); err != nil {
		return err
	}
	heading("mezzo up runs this Compose file, and uploads the directory ./www")
	fmt.Print(composeFile)
	if err := deploy(composeFile, "Hello from version 1"); err != nil {
		return err
	}
	heading("Other tasks in the project's network reach the service by its name")
	if err := visit("1"); err != nil {
		return err
	}
	heading("After an edit of ./www/index.html, mezzo up replaces the replicas one by one")
	if err := deploy(composeFile, "Hello from version 2"); err != nil {
		return err
	}
	heading("A version that does not start is rolled back")
	err = deploy(strings.Replace(composeFile, "httpd -f", "httpd --typo", 1), "Hello from version 3")
	if err == nil {
		return errors.New("the bad version should have failed, but did not")
	}
	if _, exited := errors.AsType[*exec.ExitError](err); !exited {
		return err
	}
	if err := visit("2"); err != nil {
		return err
	}
	return env.mezzo(ctx, "services")
}
