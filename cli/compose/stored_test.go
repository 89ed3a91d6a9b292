package compose

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReadEnvFile(t *testing.T) {
	dir := t.TempDir()
	file := "name: shop-${STAGE}\ninclude: ['${PART}.yaml']\nservices: {web: {image: web, environment: {URL: '${URL}'}}}"
	if err := os.WriteFile(filepath.Join(dir, "compose.yaml"), []byte(file), 0o644); err != nil {
		t.Fatal(err)
	}
	o := Options{Dir: dir, Environ: []string{"PASSWORD=laptop"}, Stdin: strings.NewReader("PASSWORD=real\nURL=shop:${PASSWORD}@db\n")}
	got, err := ReadEnvFile(t.Context(), o, "-")
	if err != nil {
		t.Fatal(err)
	}
	if url := got.Values["URL"]; url != "shop:real@db" {
		t.Errorf("URL is %q, want it with the file's password", url)
	}
	if want := map[string]string{"STAGE": "name", "PART": "include"}; !maps.Equal(got.Visible, want) {
		t.Errorf("the visible variables are %v, want %v", got.Visible, want)
	}
}
