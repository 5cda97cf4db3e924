/** Replays every golden transcript in `transcripts/` and checks that Raft produces exactly the recorded trace. */
import { readdirSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { Environment } from './support/environment.ts';
import { replayFile } from './support/transcript.ts';

const folder = new URL('../test/transcripts/', import.meta.url);

const files = readdirSync(folder).filter((name) => name.endsWith('.txt'));
t.ok(files.length > 0, 'there are transcripts');

// Run with REWRITE=1 to re-record the transcripts. Commit only differences that you can explain.
for (const file of files) {
  await t.test(`replaying the Raft transcript ${file} produces exactly the recorded trace`, (t) => {
    const environment = new Environment();
    const { recorded, observed } = replayFile(fileURLToPath(new URL(file, folder)), (command) =>
      environment.run(command),
    );
    t.equal(observed, recorded);
    t.end();
  });
}
