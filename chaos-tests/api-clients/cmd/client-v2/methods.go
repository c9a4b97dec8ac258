package main

import (
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"regexp"
	"runtime/debug"
	"strings"
	"syscall"

	"tailscale.com/client/tailscale/v2"
)

var (
	// unsupported matches the methods that the server refuses.
	unsupported = regexp.MustCompile(`^(Contacts|DevicePosture)\.|^Logging\..*(AWS|Aws|NetworkFlow)`)
	stackFrame  = regexp.MustCompile(`tailscale/v2\.\(\*(\w+)Resource\)\.(\w+)`)
	network     = &http.Transport{DisableKeepAlives: true}
)

// recorder sends each request to the next running replica, and records the methods on the stack.
type recorder struct {
	replicas []string
	sent     int
	called   map[string]bool
}

func (r *recorder) RoundTrip(request *http.Request) (response *http.Response, err error) {
	for _, frame := range stackFrame.FindAllStringSubmatch(string(debug.Stack()), -1) {
		r.called[frame[1]+"."+frame[2]] = true
	}
	for range r.replicas {
		r.sent++
		attempt := request.Clone(ctx)
		attempt.URL.Host = r.replicas[r.sent%len(r.replicas)]
		attempt.Body = must(request.GetBody())
		if response, err = network.RoundTrip(attempt); !errors.Is(err, syscall.ECONNREFUSED) {
			break
		}
	}
	return response, err
}

// checkMethods fails unless each method has been called or is refused as unsupported.
func checkMethods(client *tailscale.Client, called map[string]bool) string {
	all, served := methods(reflect.ValueOf(client)), 0
	for name, method := range all {
		switch {
		case unsupported.MatchString(name):
			if text := callForError(method); !strings.Contains(text, "does not support") {
				panic(name + " is not refused as unsupported: " + text)
			}
		case called[name]:
			served++
		default:
			panic(name + " has no test")
		}
	}
	return fmt.Sprintf("%d served, %d unsupported", served, len(all)-served)
}

// methods returns the methods of all resources, without the methods of the client that they embed.
func methods(client reflect.Value) map[string]reflect.Value {
	found := map[string]reflect.Value{}
	for i := range client.NumMethod() {
		resource := client.Method(i).Call(nil)[0]
		prefix := strings.TrimSuffix(resource.Elem().Type().Name(), "Resource")
		for j := range resource.NumMethod() {
			if name := resource.Type().Method(j).Name; !client.MethodByName(name).IsValid() {
				found[prefix+"."+name] = resource.Method(j)
			}
		}
	}
	return found
}

// callForError calls a method with arguments that form a valid path.
func callForError(method reflect.Value) string {
	arguments := []reflect.Value{reflect.ValueOf(ctx)}
	for i := 1; i < method.Type().NumIn(); i++ {
		argument := reflect.New(method.Type().In(i))
		if argument.Elem().Kind() == reflect.String {
			argument.Elem().SetString("configuration")
		}
		arguments = append(arguments, argument.Elem())
	}
	results := method.Call(arguments)
	return fmt.Sprint(results[len(results)-1])
}
