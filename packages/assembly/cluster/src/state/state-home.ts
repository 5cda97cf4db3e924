/** Finds the user's state directory, `$XDG_STATE_HOME/flotilla`. It holds the local clusters, and kubelets hide it from pods. */
import { homedir } from 'node:os';
import { isAbsolute, join } from 'node:path';
import { errorCodeOf } from '@flotilla/base';

export function stateHome(): string {
  const given = process.env['XDG_STATE_HOME'] ?? '';
  // The XDG specification says to ignore a relative path.
  return join(isAbsolute(given) ? given : join(homeDirectory(), '.local/state'), 'flotilla');
}

function homeDirectory(): string {
  try {
    return homedir() || '/';
  } catch (error) {
    // There is neither $HOME nor an account, as under `docker run --user 1234`.
    if (errorCodeOf(error) !== 'ERR_SYSTEM_ERROR') throw error;
    return '/';
  }
}

export const projectsDirectory = (): string => join(stateHome(), 'projects');
