/**
 * Finds Flotilla's per-user state directory, `$XDG_STATE_HOME/flotilla`. It contains the local clusters, and kubelets
 * hide it from pods.
 */
import { isAbsolute, join } from 'node:path';
import { homeDirectory } from '@flotilla/base';

export function stateHome(): string {
  const given = process.env['XDG_STATE_HOME'] ?? '';
  // The XDG specification says to ignore a relative path.
  return join(isAbsolute(given) ? given : join(homeDirectory(), '.local/state'), 'flotilla');
}

export const projectsDirectory = (): string => join(stateHome(), 'projects');
