package builder

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/client/push"
	"mezzo/images/imagetest"
	"mezzo/internal/testenv"
)

// imageWith returns the result of push.ReadImage for an image with some files.
func imageWith(t *testing.T, files map[string]string) (*push.Image, error) {
	testenv.NeedProgram(t, "busybox")
	content, err := imagetest.Build(imagetest.Options{Commands: []string{"sh"}, Files: files})
	var archive bytes.Buffer
	if err == nil {
		err = imagetest.WriteOCI(&archive, imagetest.Named{Name: "web:1", Image: content})
	}
	if err != nil {
		t.Fatal(err)
	}
	img, err := push.ReadImage(t.Context(), &archive)
	if err == nil {
		t.Cleanup(func() { _ = img.Close() })
	}
	return img, err
}

func TestCopiedCredentials(t *testing.T) {
	const env = "PASSWORD=x\n"
	for name, c := range map[string]struct {
		dockerfile, ignored, inImage string
		asks                         bool
	}{
		"copied with the rest":   {"COPY . /app", "", "app/.env", true},
		"copied by a wildcard":   {"COPY * /app/", "", "app/.env", true},
		"beside the Dockerfile":  {"COPY src /app", "", "app/main", false},
		"named by the file":      {"COPY --chown=1 \\\n [\"./.env\", \"/app/\"]", "", "app/.env", false},
		"wanted by ignore rules": {"COPY . /app", "!.env", "app/.env", false},
		"only its sample":        {"COPY .env.example /app/", "", "app/.env.example", false},
	} {
		b := Build{Context: t.TempDir()}
		for file, text := range map[string]string{"Dockerfile": c.dockerfile, ".dockerignore": c.ignored, ".env": env} {
			if err := os.WriteFile(filepath.Join(b.Context, file), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		img, err := imageWith(t, map[string]string{c.inImage: env})
		if err != nil {
			t.Fatal(err)
		}
		if problem, err := b.CopiedCredentials(t.Context(), img); err != nil || strings.Contains(problem, ": .env.") != c.asks {
			t.Errorf("%s: got %q, %v", name, problem, err)
		}
	}
}

func TestImageWithOwnFileIsRefused(t *testing.T) {
	for _, files := range []map[string]string{
		{"app/notes": `{"logins": [{"masters": ["h1:5050"], "principal": "adm", "token": "x"}]}`},
		{"app/id/trust.json": "{}", "app/id/authority.lock": "x"},
	} {
		if _, err := imageWith(t, files); err == nil || !strings.Contains(err.Error(), ".dockerignore") {
			t.Errorf("%q: got %v", files, err)
		}
	}
}
