/**
 * The entry point of the worker thread that hashes and compares passwords with bcrypt. `passwords.ts` starts the
 * thread. Requests are answered one at a time, in the order in which they arrive.
 */
import { parentPort } from 'node:worker_threads';
import { compareSync, hashSync } from 'bcryptjs';

export type PasswordRequest =
  | { readonly kind: 'hash'; readonly password: string; readonly cost: number }
  | { readonly kind: 'compare'; readonly password: string; readonly hash: string };

/** The thread's reply: the hash for a `hash` request, or whether the password matches for a `compare` request. */
export type PasswordReply = string | boolean;

const port = parentPort;
if (port === null) throw new Error('this module is the entry point of a thread');
port.on('message', (request: PasswordRequest) => port.postMessage(answer(request)));

function answer(request: PasswordRequest): PasswordReply {
  if (request.kind === 'hash') return hashSync(request.password, request.cost);
  try {
    return compareSync(request.password, request.hash);
  } catch {
    // compareSync throws on a malformed hash. Treat that as a password mismatch.
    return false;
  }
}
