/** The name of the user who runs this process. */
import { userInfo } from 'node:os';
import { codeOf } from '@flotilla/base';

/** The user's number stands in for a user without a name, as under `docker run --user 1234`. */
export function userName(): string {
  try {
    return userInfo().username;
  } catch (error) {
    if (codeOf(error) !== 'ERR_SYSTEM_ERROR') throw error;
    return String(process.getuid?.());
  }
}
