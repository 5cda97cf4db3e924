/** Tests where the server of `flotilla docker-env` puts its socket, and when it exits by itself. */
import { emptyHome, home } from '../support/home.ts';
import { mkdirSync, symlinkSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import { dirname } from 'node:path';
import { systemClock } from '@flotilla/base';
import { override } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { dockerSocketPath, serveEngine } from '../../dist/swarm/docker-env.js';
import { serveProject } from '../support/compose.ts';

t.afterEach(emptyHome);

void t.test('each kubeconfig has its own socket, in a directory that must not be a symbolic link', async (t) => {
  const name = `flotilla-docker-${process.getuid?.()}`;
  const socket = dockerSocketPath('/a', { XDG_RUNTIME_DIR: '' });
  t.equal(socket.replace(/[\da-f]{12}\.sock$/, 'HASH'), `${home}/${name}/HASH`);
  t.not(dockerSocketPath('/b', {}), socket);
  mkdirSync(`${home}/run`);
  symlinkSync(dirname(socket), `${home}/run/${name}`);
  t.throws(() => dockerSocketPath('/a', { XDG_RUNTIME_DIR: `${home}/run` }), { code: 'SOCKET_UNUSABLE' });
});

void t.test('the server exits after 20 consecutive health checks of its cluster have had no response', async (t) => {
  const { api } = await serveProject(t, {});
  const after = systemClock.after.bind(systemClock);
  const skipPauses = () =>
    override(t, systemClock, 'after', (ms: number, run: () => void) => after(ms === 30_000 ? 0 : ms, run));
  let checks = 0;
  api.routes.set('GET /version', (_: unknown, response: ServerResponse) => {
    if (++checks === 3) response.setHeader('connection', 'close').end('{}');
    else response.destroy();
  });
  const engine = { kubeconfig: api.kubeconfig, socket: `${home}/docker.sock`, signal: new AbortController().signal };
  await serveEngine(engine, { version: '1.0.0', onListening: skipPauses });
  t.equal(checks, 23);
});
