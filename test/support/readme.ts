/** Reads the README and extracts its shell commands, for the tests that run them. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

export const root = fileURLToPath(new URL('../../', import.meta.url));
/** The directory in which the README's commands run: this clone, or the project in which `make release` has installed the package. */
export const project = process.env['INSTALLED_PROJECT'] ?? root;
export const readme = readFileSync(join(root, 'README.md'), 'utf8');

/** Returns the lines of the first shell code block under the given heading of the README. */
export function commandsUnder(heading: string): readonly string[] {
  const [, section = ''] = readme.split(`## ${heading}\n`);
  const block = /```sh\n(.*?)\n```/s.exec(section)?.[1];
  if (block === undefined) throw new Error(`the README has no commands under "${heading}"`);
  return block.split('\n');
}

/** Makes a command wait as its reader would, if its comment says that it works only `# once …` something has happened. */
export function waitIfAsked(command: string): string {
  if (!command.includes('# once')) return command;
  return `for _ in $(seq 120); do ${command.replace(/#.*/, '')} && break; sleep 1; done`;
}
