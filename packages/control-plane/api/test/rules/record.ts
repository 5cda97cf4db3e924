/**
 * Records the responses of Kubernetes into the transcript files. Run these commands in the repository's root, and then
 * review the changes as a diff. The build takes a few minutes.
 *
 *     go -C tools/programs/upstream build -o /tmp/rules ./rules
 *     node packages/control-plane/api/dist-test/rules/record.js /tmp/rules FILE…
 */
import { spawn } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { cellText } from '../support/rules/own-answers.ts';
import {
  answersTo,
  formatTranscript,
  parseTranscript,
  type Answer,
  type Answerer,
  type Json,
} from '../support/rules/transcript.ts';

interface Table {
  readonly columnDefinitions: readonly { readonly name: string; readonly priority: number }[];
  readonly rows: readonly { readonly cells: readonly unknown[] }[];
}

interface Reply {
  readonly object?: Json;
  readonly error?: string;
  readonly causes?: readonly string[];
  readonly table?: Table;
}

/**
 * Replaces a struct value in an error message with `{…}` if it is printed with Go field names instead of JSON names.
 */
function withoutStructs(problem: string): string {
  return problem.replace(/(?<=value: )[[{].*[\]}](?=: |$)/u, (shown) => (/"[A-Z]\w*":/u.test(shown) ? '{…}' : shown));
}

function answerOf({ object, error, causes, table }: Reply): Answer {
  if (table) {
    const cells = table.rows[0]?.cells ?? [];
    return {
      cells: table.columnDefinitions.map(({ name, priority }, index) => cellText(name, cells[index], priority)),
    };
  }
  return object ? { object } : { problems: (causes ?? [error ?? '']).map(withoutStructs) };
}

function answererOf(program: string): { readonly answerer: Answerer; end(): void } {
  const child = spawn(program, { stdio: ['pipe', 'pipe', 'inherit'] });
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const ask = async (question: Json): Promise<Answer> => {
    child.stdin.write(`${JSON.stringify(question)}\n`);
    const next: IteratorResult<string, undefined> = await lines.next();
    if (next.done === true) throw new Error(`${program} has ended`);
    return answerOf(JSON.parse(next.value) as Reply);
  };
  return {
    answerer: {
      create: (object) => ask({ object }),
      update: (object, old, part) => ask({ object, old, part }),
      get: (object) => ask({ object, table: true }),
    },
    end: () => child.stdin.end(),
  };
}

const [program = '', ...files] = process.argv.slice(2);
const { answerer, end } = answererOf(program);
for (const file of files) {
  const steps = parseTranscript(readFileSync(file, 'utf8'));
  const answers = await answersTo(steps, answerer);
  writeFileSync(file, formatTranscript(steps.map((step, index) => ({ ...step, answer: answers[index] ?? [] }))));
}
end();
