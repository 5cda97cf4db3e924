/**
 * Issues and verifies JSON Web Tokens. A token carries the user name and the auth revision as signed claims, so members
 * do not have to store tokens. A token from an older auth revision still verifies, but key-value requests that carry it
 * are rejected.
 */
import { type KeyObject, createPrivateKey, createPublicKey } from 'node:crypto';
import { readFileBytes } from '@flotilla/base/text-file';
import { type Clock, OperatingError, errorMessageOf } from '@flotilla/base';
import { toRpcError } from '@flotilla/mvcc';
import { clampInteger } from '@flotilla/wire';
import { SignJWT, jwtVerify } from 'jose';
import type { JwtSettings } from '../config/token-options.ts';
import type { Tokens } from './authentication.ts';

type Key = KeyObject | Uint8Array;

export interface JwtKeys {
  /** The key that signs new tokens. If undefined, this member only verifies tokens and issues none. */
  readonly sign: Key | undefined;
  readonly verify: Key;
}

/**
 * Loads the keys that sign and verify tokens from the configured files.
 * @throws OperatingError `INVALID_OPTIONS` if a key is missing or unreadable, or the public and private keys do not
 *   match.
 */
export function loadJwtKeys({ signMethod, privateKeyFile, publicKeyFile }: JwtSettings): JwtKeys {
  const privateKey = privateKeyFile === undefined ? undefined : read('priv-key', privateKeyFile);
  if (signMethod.startsWith('HS')) {
    if (!privateKey || privateKey.length === 0) throw invalid(`${signMethod} needs priv-key`);
    return { sign: privateKey, verify: privateKey };
  }
  const publicKey = publicKeyFile === undefined ? undefined : read('pub-key', publicKeyFile);
  const sign = privateKey && parse(`priv-key ${privateKeyFile}`, () => createPrivateKey(privateKey));
  const verify = publicKey && parse(`pub-key ${publicKeyFile}`, () => createPublicKey(publicKey));
  if (!sign) {
    if (!verify) throw invalid(`${signMethod} needs priv-key, or pub-key to only verify tokens`);
    return { sign: undefined, verify };
  }
  const derived = createPublicKey(sign);
  if (verify && !verify.equals(derived)) throw invalid('pub-key and priv-key do not match');
  return { sign, verify: derived };
}

export function jwtTokens(
  { signMethod, ttlMs }: JwtSettings,
  { keys, clock }: { readonly keys: JwtKeys; readonly clock: Clock },
): Tokens {
  return {
    async callerOf(token) {
      try {
        const options = { algorithms: [signMethod], currentDate: new Date(clock.wallMs()) };
        const { payload } = await jwtVerify(token, keys.verify, options);
        const { username: name, revision: authRevision } = payload;
        if (typeof name !== 'string' || typeof authRevision !== 'number') return undefined;
        return { name, authRevision: clampInteger(Math.max(0, Math.trunc(authRevision))) };
      } catch {
        // Whatever is wrong with the token, the caller learns only that it is invalid.
        return undefined;
      }
    },
    async issue({ user, authRevision }) {
      if (!keys.sign) throw toRpcError('tokenVerifyOnly');
      const expiresSeconds = Math.floor((clock.wallMs() + ttlMs) / 1000);
      return await new SignJWT({ username: user, revision: authRevision })
        .setProtectedHeader({ alg: signMethod, typ: 'JWT' })
        .setExpirationTime(expiresSeconds)
        .sign(keys.sign);
    },
  };
}

function read(option: string, file: string): Uint8Array & Buffer {
  try {
    return readFileBytes(file);
  } catch (error) {
    throw invalid(`${option} can't be read (${errorMessageOf(error)})`, error);
  }
}

function parse(what: string, create: () => KeyObject): KeyObject {
  try {
    return create();
  } catch (error) {
    throw invalid(`${what} is not a PEM-encoded key (${errorMessageOf(error)})`, error);
  }
}

function invalid(problem: string, cause?: unknown): OperatingError {
  return new OperatingError('INVALID_OPTIONS', `--auth-token: ${problem}`, { cause });
}
