/**
 * Replays the transcripts in `test/rules/` to check that the defaults, validation and table columns of all kinds match
 * the recorded responses of Kubernetes.
 */
import { readFileSync, readdirSync } from 'node:fs';
import t from 'tap';
import { ownAnswers } from '../support/rules/own-answers.ts';
import { answersTo, parseTranscript, type Step } from '../support/rules/transcript.ts';

const directory = new URL('../../test/rules/', import.meta.url);

/**
 * Compares an expected line with an actual line. `{…}` in the expected line matches any text, and stands for a struct
 * that Kubernetes prints with Go field names.
 */
function matches(expected: string, actual: string): boolean {
  const [start = '', end] = expected.split('{…}');
  return end === undefined ? expected === actual : actual.startsWith(start) && actual.endsWith(end);
}

function agrees(expected: readonly string[], actual: readonly string[]): boolean {
  return expected.length === actual.length && expected.every((line, index) => matches(line, actual[index] ?? ''));
}

function titleOf({ verb, body }: Step): string {
  return `${verb} ${JSON.stringify(body).slice(0, 100)}`;
}

const files = readdirSync(directory).filter((name) => name.endsWith('.txt'));
t.ok(files.length > 0, 'there are transcripts');

for (const file of files) {
  void t.test(file, async (t) => {
    const steps = parseTranscript(readFileSync(new URL(file, directory), 'utf8'));
    const answers = await answersTo(steps, ownAnswers);
    for (const [index, step] of steps.entries()) {
      const expected = step.own?.answer ?? step.answer;
      const actual = answers[index] ?? [];
      if (!agrees(expected, actual)) t.same(actual, expected, titleOf(step));
    }
    t.ok(steps.length > 0);
  });
}
