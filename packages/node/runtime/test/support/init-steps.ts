/** Reads a command of the sandbox runtime back into the words before the init program, and the steps of that program. */
import type { Program } from '../../dist/process/isolation.js';

export interface ReadProgram {
  /** The words of the command up to Perl's arguments, with `SCRIPT` for each shell script. */
  readonly wrappers: string;
  /** Each step as its words, joined by blanks. */
  readonly steps: readonly string[];
  /** The steps whose text matches. */
  having(pattern: RegExp): readonly string[];
}

export function readProgram({ file, args }: Program): ReadProgram {
  const start = args.lastIndexOf('-e', args.indexOf('define_constants'));
  const words = [file, ...args.slice(0, start)].map((word, index, all) =>
    all[index - 1] === '-c' && word !== '' ? 'SCRIPT' : word,
  );
  const steps: string[] = [];
  for (let rest = args.slice(start + 3); rest.length > 0; rest = rest.slice(2 + Number(rest[1])))
    steps.push([rest[0], ...rest.slice(2, 2 + Number(rest[1]))].join(' '));
  return { wrappers: words.join(' '), steps, having: (pattern) => steps.filter((step) => pattern.test(step)) };
}
