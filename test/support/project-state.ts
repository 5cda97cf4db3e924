/**
 * Locates the state directory of a project's cluster. It does not run `flotilla` to do so, because that is too slow for
 * polling.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

/**
 * Returns the directory that holds the state directories of a project's clusters.
 * @param env the environment in which `flotilla up` runs
 * @throws Error `ENOENT` if `flotilla up` has not yet written `.flotilla/project-id` in the project
 */
export function stateBaseOfProject(project: string, env: NodeJS.ProcessEnv): string {
  const id = readFileSync(join(project, '.flotilla/project-id'), 'utf8').trim();
  return join(env['XDG_STATE_HOME'] || join(env['HOME'] ?? '/', '.local/state'), 'flotilla/projects', id);
}
