import { homedir } from 'node:os';
import { errorCodeOf } from '../errors.ts';

/** Returns the user's home directory, or `/` for a user who has none. */
export function homeDirectory(): string {
  try {
    return homedir() || '/';
  } catch (error) {
    // There is neither $HOME nor an account, as under `docker run --user 1234`.
    if (errorCodeOf(error) !== 'ERR_SYSTEM_ERROR') throw error;
    return '/';
  }
}
