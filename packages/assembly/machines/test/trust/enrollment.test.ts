/** Tests which key a node enrolls with, and which files an enrollment leaves behind. */
import { existsSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { badRequest, unauthorized } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { adminCredential, nodeCertificateFile } from '@flotilla/cluster';
import { describeFailure } from '@flotilla/base/test/support/bench';
import t, { type Test } from 'tap';
import { enrollJoiningNode, enrollNode, pendingKeyFile, revokeOwnNode } from '../../dist/trust/enrollment.js';
import { addNode, signal, workerRecord } from '../support/bench.ts';
import { createMemoryMachine } from '../support/memory-machine.ts';

/** Returns a worker that has a client and a serving certificate, in a cluster that rejects the given users. */
async function createWorker(t: Test, ...rejected: readonly string[]) {
  const machine = await createMemoryMachine(t, workerRecord);
  const { state, script, server, authority } = machine;
  const file = nodeCertificateFile(state, 'one');
  writeFileSync(`${dirname(file)}/kubelet-server-current.pem`, '');
  script.intercept = ({ user = '' }) => rejected.includes(user) && Promise.reject(unauthorized());
  return {
    ...machine,
    file,
    enrollment: { server, authority, state, signal, nodeName: 'one', credential: { token: 'token' } },
    oldKey: readFileSync(`${state.pki}/node.key`, 'utf8'),
    listFiles: () => readdirSync(dirname(file)).sort(),
  };
}

t.test('enrollNode only checks a certificate that the cluster accepts, and passes on any other refusal', async (t) => {
  const { enrollment, calls, script } = await createWorker(t);
  await enrollNode(enrollment);
  t.strictSame(calls, [{ user: 'node', method: 'GET', path: '/api/v1/nodes/one' }]);
  script.intercept = ({ user }) => user === 'node' && Promise.reject(badRequest('not now'));
  await t.rejects(enrollNode(enrollment), { message: 'not now' });
});

t.test('a registered node whose certificate has expired gets a new certificate for the same key', async (t) => {
  const { enrollment, api, file, issued, oldKey, listFiles } = await createWorker(t, 'node');
  await addNode(api, 'one');
  await enrollNode(enrollment);
  t.equal(readFileSync(file, 'utf8'), issued + oldKey);
  t.strictSame(listFiles(), ['kubelet-client-current.pem', 'kubelet-server-current.pem']);
});

t.test('a node that was removed enrolls with a new key, and loses its serving certificate', async (t) => {
  const { enrollment, file, issued, oldKey, listFiles } = await createWorker(t, 'node');
  await enrollNode(enrollment);
  t.match(readFileSync(file, 'utf8').replace(issued, ''), /^-----BEGIN [A-Z ]*PRIVATE KEY/);
  t.notOk(readFileSync(file, 'utf8').includes(oldKey));
  t.strictSame(listFiles(), ['kubelet-client-current.pem']);
});

t.test('a denied enrollment keeps its pending key, unless another machine has the name', async (t) => {
  const { enrollment, script, state, file } = await createWorker(t);
  rmSync(file);
  for (const [reason, failure, keepsKey] of [
    ['Policy', /^CERTIFICATE_DENIED: the request csr-\w+ is denied \(Policy\)$/, true],
    ['NodeNameTaken', /^NODE_NAME_TAKEN: the node name "one" is taken/, false],
  ] as const) {
    script.verdict = { conditions: [{ type: 'Denied', status: 'True', reason }] };
    t.match(await describeFailure(enrollNode(enrollment)), failure);
    t.equal(existsSync(pendingKeyFile(state, 'one')), keepsKey, reason);
  }
});

t.test('enrollNode blames the token for an Unauthorized response only if it has used a token', async (t) => {
  const { enrollment, state } = await createWorker(t, 'node', 'token', 'admin');
  t.match(await describeFailure(enrollNode(enrollment)), /^TOKEN_REJECTED: the token has expired/);
  await t.rejects(enrollNode({ ...enrollment, credential: adminCredential(state) }), { code: 401 });
});

t.test('an interruption ends enrollNode, but enrollJoiningNode finishes what it has begun', async (t) => {
  const { enrollment, script, file, calls } = await createWorker(t);
  rmSync(file);
  const interruptOnRequest = (enroll: typeof enrollNode): Promise<void> => {
    const interrupt = new AbortController();
    script.intercept = ({ method }) => method === 'POST' && interrupt.abort(new Error('interrupted'));
    return enroll({ ...enrollment, signal: interrupt.signal });
  };
  const early = AbortSignal.abort(new Error('early'));
  await t.rejects(enrollJoiningNode({ ...enrollment, signal: early }), { message: 'early' });
  t.strictSame(calls, []);
  await t.rejects(interruptOnRequest(enrollNode), { message: 'interrupted' });
  t.notOk(existsSync(file));
  await interruptOnRequest(enrollJoiningNode);
  t.ok(existsSync(file));
});

t.test('revokeOwnNode does not retry a call that the API server has refused', async (t) => {
  const server = createMemoryServer();
  let calls = 0;
  server.intercept = () => Promise.reject(badRequest(`refusal ${++calls}`));
  await t.rejects(revokeOwnNode(server.client(), 'one'), { message: 'refusal 1' });
});
