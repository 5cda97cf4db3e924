/** Finds the current user's home directory, with a fallback for users who have none. */
import { homedir } from 'node:os';
import { tolerate } from '../errors.ts';

/** Returns the user's home directory, or `/` for a user who has none. */
export function homeDirectory(): string {
  // `homedir()` throws ERR_SYSTEM_ERROR if $HOME is unset and the UID has no passwd entry, as under
  // `docker run --user 1234`.
  return tolerate(['ERR_SYSTEM_ERROR'], homedir) || '/';
}
