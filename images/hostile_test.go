package images_test

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"mezzo/api/errs"
	"mezzo/containerizer/daemon/daemontest"
	"mezzo/images"
	"mezzo/internal/testenv"
)

// handmade is a registry whose blobs a test writes by hand. The keys are digests and tags.
type handmade map[string]handmadeBlob

type handmadeBlob struct {
	mediaType string
	data      []byte
}

// put stores a blob, and returns its descriptor without the braces.
func (h handmade) put(mediaType, text string, tags ...string) string {
	d := digest.FromString(text)
	for _, name := range append(tags, d.String()) {
		h[name] = handmadeBlob{mediaType, []byte(text)}
	}
	return fmt.Sprintf(`"mediaType":%q,"digest":%q,"size":%d`, mediaType, d, len(text))
}

// emptyLayer is a tar archive without files.
var emptyLayer = string(make([]byte, 1024))

// configWith returns the configuration of an image with emptyLayer, and with these further fields.
func configWith(fields string) string {
	return fmt.Sprintf(`{"rootfs":{"type":"layers","diff_ids":[%q]},%s}`, digest.FromString(emptyLayer), fields)
}

// image stores an image with emptyLayer and a result of put as its configuration.
func (h handmade) image(tag, config string) {
	layer := h.put(ocispec.MediaTypeImageLayer, emptyLayer)
	h.put(ocispec.MediaTypeImageManifest, `{"schemaVersion":2,"config":{`+config+`},"layers":[{`+layer+`}]}`, tag)
}

func (h handmade) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	blob := h[path.Base(r.URL.Path)]
	w.Header().Set("Content-Type", blob.mediaType)
	w.Header().Set("Content-Length", strconv.Itoa(len(blob.data)))
	w.Header().Set("Docker-Content-Digest", digest.FromBytes(blob.data).String())
	_, _ = w.Write(blob.data)
}

func repeated(element string, n int) string { return strings.Repeat(element+",", n-1) + element }

// TestHostileRegistry counts what a pull allocates. It is not parallel, because the count is that of the process.
func TestHostileRegistry(t *testing.T) {
	const most = 24 << 20
	h := handmade{}
	wideHistory := configWith(`"history":[` + repeated("{}", 900_000) + `]`)
	config := func(fields string) string { return h.put(ocispec.MediaTypeImageConfig, configWith(fields)) }
	h.image("history", h.put(ocispec.MediaTypeImageConfig, wideHistory))
	h.image("disguised", h.put("application/x-other", wideHistory+" "))
	inline := configWith(`"history":[` + repeated("{}", 300_000) + `]`)
	h.image("inline", h.put(ocispec.MediaTypeImageConfig, inline)+`,"DATA":"`+base64.StdEncoding.EncodeToString([]byte(inline))+`"`)
	h.image("env", config(`"config":{"Env":["A=`+strings.Repeat("x", 300<<10)+`"]}`))
	h.image("hidden-env", config(`"config":{"Env":["A=","B=`+strings.Repeat("x", 300<<10)+`"],"Env":["A="]}`))
	h.image("user", config(`"config":{"User":"`+strings.Repeat("x", 5<<10)+`"}`))
	for _, tag := range []string{"token", "error", "header", "zstd", "gzip"} {
		h.image(tag, config(`"author":"`+tag+`"`))
	}
	layer := "{" + h.put(ocispec.MediaTypeImageLayer, emptyLayer) + "}"
	h.put(ocispec.MediaTypeImageManifest, `{"schemaVersion":2,"layers":[`+repeated("{}", 900_000)+`]}`, "wide")
	h.put(ocispec.MediaTypeImageManifest, `{"schemaVersion":2,"config":{`+config(`"os":""`)+`},"layers":[`+repeated(layer, 600)+`]}`, "layers")
	h.put(ocispec.MediaTypeImageIndex, `{"schemaVersion":2,"manifests":[`+repeated("{}", 2000)+`]}`, "index")

	filler, hugeHeader := bytes.Repeat([]byte("x"), 1<<20), []byte("HTTP/1.1 200 OK\r\n"+strings.Repeat("A: b\r\n", 1<<20)+"\r\n")
	var gzipped bytes.Buffer
	if err := gzip.NewWriter(&gzipped).Close(); err != nil {
		t.Fatal(err)
	}
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch attack := strings.Split(r.URL.Path, "/")[2]; {
		case attack == "realm":
			_, _ = io.WriteString(w, `{"token":"`)
			for range 64 {
				_, _ = w.Write(filler)
			}
		case attack == "token":
			w.Header().Set("Www-Authenticate", `Bearer realm="http://`+r.Host+`/blobs/realm"`)
			w.WriteHeader(http.StatusUnauthorized)
		case attack == "header":
			if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
				_, _ = conn.Write(hugeHeader)
				_ = conn.Close()
			}
		case r.Method == http.MethodHead:
			h.ServeHTTP(w, r)
		case attack == "error":
			w.WriteHeader(http.StatusBadRequest)
			_, _ = fmt.Fprintf(w, `{"errors":[{"code":"DENIED","message":"%s"}]}`, filler[:60_000])
		case attack == "zstd": // a frame with a window of 256 MiB, and a block of one byte
			w.Header().Set("Content-Encoding", "zstd")
			_, _ = io.WriteString(w, "\x28\xb5\x2f\xfd\x00\x90\x08\x00\x00x")
		case attack == "gzip":
			w.Header().Set("Content-Encoding", "gzip"+strings.Repeat(",deflate", 5000))
			_, _ = w.Write(gzipped.Bytes())
		default:
			h.ServeHTTP(w, r)
		}
	}))
	defer registry.Close()
	store := newStore(t, daemontest.Start(t).Client(), images.Config{})
	for attack, want := range map[string]string{
		"token": "bytes allowed", "error": "400", "header": "headers exceeded", "zstd": "Content-Encoding", "gzip": "Content-Encoding",
		"wide": "keys and values", "history": "keys and values", "disguised": "keys and values", "inline": "push that as a blob",
		"layers": "600 layers", "index": "2000 images", "env": "ENV", "hidden-env": "ENV", "user": "USER",
	} {
		var err error
		allocated := testenv.AllocatedBy(func() {
			_, err = store.Ensure(t.Context(), registry.Listener.Addr().String()+"/"+attack+":"+attack, images.IfAbsent, nobody, nil)
		})
		if allocated > most {
			t.Errorf("%s: the pull allocated %d MiB", attack, allocated>>20)
		}
		text := fmt.Sprint(err)
		if !strings.Contains(text, want) || len(text) > 16<<10 || attack != "header" && !errors.Is(err, errs.Invalid) {
			t.Errorf("%s: the pull ended with an error of %d bytes: %.300s", attack, len(text), text)
		}
	}
}

// TestImagesKeepLittle counts the memory that stays for images with large labels.
func TestImagesKeepLittle(t *testing.T) {
	const count = 8
	h := handmade{}
	for i := range count {
		labels := fmt.Sprintf(`"config":{"Labels":{"%d":"%s"}}`, i, strings.Repeat("x", 3<<20))
		h.image(strconv.Itoa(i), h.put(ocispec.MediaTypeImageConfig, configWith(labels)))
	}
	registry := httptest.NewServer(h)
	defer registry.Close()
	store := newStore(t, daemontest.Start(t).Client(), images.Config{})
	before := testenv.LiveBytes()
	for i := range count {
		if _, err := store.Ensure(t.Context(), fmt.Sprint(registry.Listener.Addr(), "/app:", i), images.IfAbsent, nobody, nil); err != nil {
			t.Fatal(err)
		}
	}
	if kept := testenv.LiveBytes() - before; kept > 8<<20 {
		t.Errorf("%d images keep %d MiB", count, kept>>20)
	}
	runtime.KeepAlive(store)
}
