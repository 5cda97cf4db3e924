/** Finds the state of a project's cluster without starting `flotilla`, which takes too long for polling. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

/**
 * The directory that holds the state directories of a project's clusters.
 * @param env the environment in which `flotilla up` runs
 * @throws Node's ENOENT until `flotilla up` has written the project's pointer
 */
export function stateBaseOfProject(project: string, env: NodeJS.ProcessEnv): string {
  const id = readFileSync(join(project, '.flotilla/project-id'), 'utf8').trim();
  return join(env['XDG_STATE_HOME'] || join(env['HOME'] ?? '/', '.local/state'), 'flotilla/projects', id);
}
