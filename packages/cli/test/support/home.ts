/**
 * Gives the test's process a temporary home directory, and makes the project `shop` in it the working directory.
 *
 * The CLI determines its project and its own command name when its modules are loaded, so a test must load them with
 * `await import()`.
 */
import { mkdirSync, mkdtempSync, readdirSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join, resolve } from 'node:path';

export const home = realpathSync(mkdtempSync(join(tmpdir(), 'flotilla-cli-')));
export const project = join(home, 'shop');

for (const directory of [project, join(home, 'bin')]) mkdirSync(directory);
for (const name of ['KUBECONFIG', 'XDG_CONFIG_HOME', 'XDG_DATA_HOME', 'SUDO_USER', 'DOCKER_CONFIG', 'NO_COLOR'])
  delete process.env[name];
Object.assign(process.env, {
  HOME: home,
  TMPDIR: home,
  XDG_STATE_HOME: join(home, 'state'),
  XDG_CACHE_HOME: join(home, 'cache'),
  XDG_RUNTIME_DIR: join(home, 'run'),
  PATH: [join(home, 'bin'), process.env['PATH']].join(delimiter),
});
process.argv[1] = join(home, 'bin', 'flotilla');
process.chdir(project);
process.on('exit', () => rmSync(home, { recursive: true, force: true }));

/**
 * Writes a file and returns its absolute path. Content that is not a string is written as JSON. A relative path is
 * resolved in the project.
 */
export function write(path: string, content: unknown = ''): string {
  const file = resolve(project, path);
  mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
  writeFileSync(file, typeof content === 'string' ? content : JSON.stringify(content), { mode: 0o700 });
  return file;
}

/** Deletes everything that a test has created in the home directory and in the project. */
export function emptyHome(): void {
  const paths = [home, project].flatMap((directory) => readdirSync(directory).map((name) => join(directory, name)));
  for (const path of paths) if (path !== project) rmSync(path, { recursive: true, force: true });
}
