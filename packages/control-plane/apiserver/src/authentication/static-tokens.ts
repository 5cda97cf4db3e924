/**
 * Authenticates tokens from the static token file (`--token-auth-file`), which has CSV lines of the form
 * `token,user,uid[,"group1,group2"]`. Tokens are stored and compared as digests, to prevent timing attacks.
 */
import { createHash } from 'node:crypto';
import { OperatingError } from '@flotilla/base';
import { type User, authenticatedUser } from '../request/user.ts';
import type { TokenAuthenticator } from './authenticator.ts';

export interface TokenFile {
  /** The path of the file. It is only used in error messages. */
  readonly path: string;
  readonly text: string;
}

/**
 * Parses a static token file and returns an authenticator for its tokens.
 * @throws OperatingError `INVALID_TOKEN_FILE`, with the line number, if a line is malformed.
 */
export function staticTokens({ path, text }: TokenFile): TokenAuthenticator {
  const users = new Map<string, User>();
  for (const [index, line] of text.split('\n').entries()) {
    if (line.trim() === '' || line.startsWith('#')) continue;
    const [token = '', name = '', uid = '', groups = ''] = splitCsv(line);
    if (token === '' || name === '' || uid === '') {
      throw new OperatingError('INVALID_TOKEN_FILE', `${path}, line ${index + 1}: expected token,user,uid[,"groups"]`);
    }
    users.set(
      digest(token),
      authenticatedUser(
        name,
        groups.split(',').filter((group) => group !== ''),
        { uid },
      ),
    );
  }
  return ({ token, audiences }) => {
    const user = users.get(digest(token));
    return user && { type: 'known', user, audiences };
  };
}

function splitCsv(line: string): string[] {
  const cells = line.match(/("([^"]|"")*"|[^,]*)(,|$)/g) ?? [];
  return cells.map((cell) =>
    cell
      .replace(/,$/, '')
      .trim()
      .replace(/^"(.*)"$/s, '$1')
      .replaceAll('""', '"'),
  );
}

function digest(token: string): string {
  return createHash('sha256').update(token).digest('base64');
}
