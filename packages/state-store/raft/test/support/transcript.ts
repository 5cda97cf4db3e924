/**
 * Parses and replays golden transcripts. A transcript is a list of blocks separated by empty lines. Each block has
 * comments (`#`), one command line, `----`, and the exact trace that the command produces. `replay` runs the commands
 * and returns the transcript with the observed traces.
 */
import { readFileSync, writeFileSync } from 'node:fs';

interface Block {
  readonly comments: readonly string[];
  readonly command: string;
}

/** Runs one transcript command and returns the lines of its trace. */
export type RunCommand = (command: string) => readonly string[];

export function replay(text: string, run: RunCommand): string {
  const blocks = parse(text).map(({ comments, command }) => {
    if (command === '') return comments.join('\n');
    const trace = run(command);
    return [...comments, command, '----', ...(trace.length === 0 ? ['(nothing)'] : trace)].join('\n');
  });
  return `${blocks.join('\n\n')}\n`;
}

/**
 * Replays a transcript file and returns the recorded and the observed text. If the environment variable REWRITE is 1,
 * the file is overwritten with the observed text.
 */
export function replayFile(path: string, run: RunCommand): { recorded: string; observed: string } {
  const recorded = readFileSync(path, 'utf8');
  const observed = replay(recorded, run);
  if (process.env['REWRITE'] !== '1') return { recorded, observed };
  writeFileSync(path, observed);
  return { recorded: observed, observed };
}

function parse(text: string): Block[] {
  return text
    .trim()
    .split(/\n\n+/)
    .map((block) => {
      const lines = block.split('\n');
      const comments = lines.filter((line) => line.startsWith('#'));
      return { comments, command: lines[comments.length] ?? '' };
    });
}
