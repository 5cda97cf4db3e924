/**
 * Tests which gRPC engine the API clients in the shipped bundle use by default. The engines are distinguished by the
 * user agent header, which only grpc-js sends.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { type IncomingHttpHeaders, createServer } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { flotillaCommand } from '../../support/cluster.ts';

/**
 * Runs a Node.js child process against a server that never responds. Resolves with the name of the gRPC engine that
 * made the first call.
 */
async function engineOf(test: Test, argvWith: (kubeconfig: string) => readonly string[]): Promise<string> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const cluster = { server: `http://127.0.0.1:${(server.address() as AddressInfo).port}` };
  const named = [{ name: 'x', context: { cluster: 'x', user: 'x' }, cluster, user: {} }];
  const config = { 'current-context': 'x', contexts: named, clusters: named, users: named };
  const directory = await mkdtemp(join(tmpdir(), 'flotilla-engines-'));
  const kubeconfig = join(directory, 'kubeconfig');
  await writeFile(kubeconfig, JSON.stringify(config));
  const child = spawn(process.execPath, argvWith(kubeconfig), { cwd: import.meta.dirname, stdio: 'ignore' });
  const exited = once(child, 'exit');
  test.teardown(async () => {
    child.kill('SIGKILL');
    await exited;
    server.close();
    await rm(directory, { recursive: true });
  });
  const headers = await new Promise<IncomingHttpHeaders>((resolve, reject) => {
    child.once('exit', (code) => reject(new Error(`the client exited with ${code} before its first call`)));
    server.on('stream', (stream, received) => {
      // The stream needs an error listener, because killing the client at teardown resets its streams.
      stream.on('error', reject);
      resolve(received);
    });
  });
  test.equal(headers['content-type'], 'application/grpc');
  return headers['user-agent']?.startsWith('grpc-node-js/') ? 'grpc-js' : 'builtin';
}

for (const [component, engine] of Object.entries({
  scheduler: 'grpc-js',
  controllers: 'grpc-js',
  ingress: 'builtin',
})) {
  t.test(`flotilla ${component} uses the ${engine} gRPC engine by default`, async (t) => {
    t.equal(await engineOf(t, (kubeconfig) => [flotillaCommand, component, `--kubeconfig=${kubeconfig}`]), engine);
  });
}

for (const [options, engine] of [
  [{}, 'grpc-js'],
  [{ grpcEngine: 'builtin' }, 'builtin'],
] as const) {
  t.test(
    `a client from flotilla/client with the options ${JSON.stringify(options)} uses the ${engine} gRPC engine`,
    async (t) => {
      const script = `
      import { createApiClient, loadKubeconfig, pods } from 'flotilla/client';
      const access = await loadKubeconfig(process.argv[1]);
      await createApiClient({ ...access, transport: 'grpc', ...${JSON.stringify(options)} }).resource(pods).list();`;
      t.equal(await engineOf(t, (kubeconfig) => ['--input-type=module', '--eval', script, kubeconfig]), engine);
    },
  );
}
