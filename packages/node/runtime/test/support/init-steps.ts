/**
 * Parses a command line that the sandbox runtime generated, so that tests can inspect it. The result has the wrapper
 * commands that precede the Perl init program, and the steps of that program.
 */
import type { Program } from '../../dist/process/isolation.js';

export interface ReadProgram {
  /** The command line up to and including the Perl executable, with each inline shell script replaced by `SCRIPT`. */
  readonly wrappers: string;
  /** The steps of the init program, each as its name and arguments joined by spaces. */
  readonly steps: readonly string[];
  /** Returns the steps that match the pattern. */
  having(pattern: RegExp): readonly string[];
}

export function readProgram({ file, args }: Program): ReadProgram {
  const start = args.lastIndexOf('-e', args.indexOf('define_syscalls'));
  const words = [file, ...args.slice(0, start)].map((word, index, all) =>
    all[index - 1] === '-c' && word !== '' ? 'SCRIPT' : word,
  );
  const steps: string[] = [];
  for (let rest = args.slice(start + 3); rest.length > 0; rest = rest.slice(2 + Number(rest[1])))
    steps.push([rest[0], ...rest.slice(2, 2 + Number(rest[1]))].join(' '));
  return { wrappers: words.join(' '), steps, having: (pattern) => steps.filter((step) => pattern.test(step)) };
}
