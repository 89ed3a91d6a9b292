<?php
// A POST adds a note. Each request prints all notes.
if ($_SERVER['REQUEST_METHOD'] === 'POST') {
    file_put_contents('/data/notes', file_get_contents('php://input') . "\n", FILE_APPEND);
}
echo 'notes: ', @file_get_contents('/data/notes');
