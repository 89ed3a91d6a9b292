import json

import generate


def test_api_follows_the_description() -> None:
    for file, text in generate.generate(json.loads(generate.DESCRIPTION.read_text())).items():
        current = file.read_text() == text
        assert current, f"{file.name} differs from api/mezzo/openapi/openapi.json: run `python3 client/python/generate.py`"
