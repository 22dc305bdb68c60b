// go-redis and rueidis with default options. ../../drivers.py describes the requests.
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
)

var clients sync.Map

func main() {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		go func() {
			began, problem := time.Now(), ""
			if err := perform(words[0], words[1], words[2:]); err != nil {
				problem = strings.Join(strings.Fields(err.Error()), " ")
			}
			fmt.Println("reply", words[0], time.Since(began).Milliseconds(), problem)
		}()
	}
}

func perform(id, verb string, words []string) error {
	if verb == "open" {
		client, err := connect(words[0], words[1], words[2]+":6379", words[3], words[4:])
		if err == nil {
			clients.Store(id, client)
		}
		return err
	}
	found, _ := clients.Load(id)
	switch client := found.(type) {
	case redis.UniversalClient:
		if verb == "close" {
			return client.Close()
		}
		if verb == "publish" {
			return client.Publish(context.Background(), words[0], words[1]).Err()
		}
		return client.Append(context.Background(), words[0], words[1]).Err()
	case rueidis.Client:
		if verb == "close" {
			client.Close()
			return nil
		}
		if verb == "publish" {
			return client.Do(context.Background(), client.B().Publish().Channel(words[0]).Message(words[1]).Build()).Error()
		}
		return client.Do(context.Background(), client.B().Append().Key(words[0]).Value(words[1]).Build()).Error()
	}
	return fmt.Errorf("client %s is not open", id)
}

func connect(library, topology, address, password string, caFile []string) (any, error) {
	var trust *tls.Config
	if len(caFile) > 0 {
		pem, err := os.ReadFile(caFile[0])
		if err != nil {
			return nil, err
		}
		trust = &tls.Config{RootCAs: x509.NewCertPool()}
		trust.RootCAs.AppendCertsFromPEM(pem)
	}
	seeds := []string{address}
	if library == "rueidis" { // rueidis detects the topology.
		return rueidis.NewClient(rueidis.ClientOption{InitAddress: seeds, Password: password, TLSConfig: trust})
	}
	var dial time.Duration // 0 selects the default.
	if strings.HasSuffix(library, "+timeouts") {
		dial = time.Second
	}
	if topology == "Cluster" {
		return redis.NewClusterClient(&redis.ClusterOptions{Addrs: seeds, Password: password, TLSConfig: trust, DialTimeout: dial}), nil
	}
	return redis.NewClient(&redis.Options{Addr: address, Password: password, TLSConfig: trust, DialTimeout: dial}), nil
}
