/**
 * Finds the writes of Flotilla's components that an API server rejected as invalid (422) during a test. A component
 * usually retries such a write for ever, and no assertion notices.
 */
import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** The environment variable that names the file in which components record their invalid writes. */
export const invalidWritesVariable = 'FLOTILLA_INVALID_WRITES';

const expected: readonly RegExp[] = [
  // The UID in a patch is a precondition, which fails if the object was replaced by another of the same name.
  /^\S+ PATCH .*metadata\.uid: Invalid value: "[^"]*": field is immutable/,
  // The object was deleted, or the pod was bound, just before the write.
  /^kube-scheduler .*nominatedNodeName: Forbidden: may not be set on pods that are already bound/,
  /no new finalizers can be added if the object is being deleted/,
  // These components pass on what a user wrote, and report the rejection to that user.
  /^compose-controller (POST|PUT) (deployments|statefulsets|daemonsets|jobs|persistentvolumeclaims) /,
  /^clusternet-hub POST clusterregistrationrequests:/,
  /^capacity-controller PUT pods\/resize /,
  /^kube-controller-manager POST pods .*ValidatingAdmissionPolicy .* denied request/,
  // `differential/swap/odd-objects.ts` stores random objects, from which no valid ones need follow.
  / in odd: |"odd-\d+-\d+/,
];

export interface InvalidWrites {
  readonly env: NodeJS.ProcessEnv;
  /** Removes the file, and returns a failure message for each of the first ten distinct unexpected writes. */
  close(): readonly string[];
}

export function collectInvalidWrites(): InvalidWrites {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-invalid-writes-'));
  const file = join(directory, 'log');
  writeFileSync(file, '');
  // Tests run clusters as other users.
  chmodSync(directory, 0o711);
  chmodSync(file, 0o666);
  return {
    env: { [invalidWritesVariable]: file },
    close() {
      const lines = new Set(readFileSync(file, 'utf8').split('\n').filter(Boolean));
      rmSync(directory, { recursive: true });
      const unexpected = [...lines].filter((line) => !expected.some((pattern) => pattern.test(line)));
      return unexpected.slice(0, 10).map((line) => `unexpected 422: ${line}`);
    },
  };
}
