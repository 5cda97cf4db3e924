/** Tests that connections to pods behave the same with Node's internals and without them. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { type IncomingMessage, createServer, get } from 'node:http';
import type { AddressInfo, Socket } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { type Dial, dialTcp, systemClock } from '@flotilla/base';
import { hideReadInternals } from '@flotilla/base/test/support/socket-internals';
import t from 'tap';
import { createPodAgents } from '../dist/proxy/pod-connections.js';

const body = randomBytes(2 << 20);

for (const hasInternals of [true, false]) {
  t.test(
    `${hasInternals ? 'with' : 'without'} Node's internals, a connection is reused only in its pool, and until the pod sends unsolicited bytes`,
    async (t) => {
      const connections: Socket[] = [];
      const pod = createServer({ keepAliveTimeout: 0 }, (_, response) => response.end(body));
      await once(pod.on('connection', (socket) => connections.push(socket)).listen(0, '127.0.0.1'), 'listening');
      t.teardown(() => pod.close().closeAllConnections());
      const agent = createPodAgents(systemClock, hasInternals ? {} : { hasAgentInternals: false }).requests;
      t.teardown(() => agent.destroy());
      const dial: Dial = hasInternals ? dialTcp : (target) => dialTcp(target).then(hideReadInternals);
      const readBuffers = new Set<ArrayBufferLike>();
      const record = (chunk: Buffer): void => void readBuffers.add(chunk.buffer);
      const download = async (pool: string): Promise<void> => {
        const options = { agent, host: '127.0.0.1', port: (pod.address() as AddressInfo).port, dial, pool };
        const [response] = (await once(get(options), 'response')) as [IncomingMessage];
        const socket = response.socket.on('data', record);
        t.ok((await buffer(response)).equals(body));
        socket.off('data', record);
        await nextTurn();
      };

      await Promise.all([download('shop'), download('shop')]);
      await download('shop');
      t.equal(connections.length, 2);
      await download('blog');
      t.equal(connections.length, 3);
      const idle = connections[2] as Socket;
      idle.write('HTTP/1.1 200 OK\r\ncontent-length: 6\r\n\r\nforged');
      await new Promise((resolve) => idle.once('close', resolve));
      await download('blog');
      t.strictSame([readBuffers.size === 1, Object.hasOwn(agent, 'addRequest')], [hasInternals, hasInternals]);
    },
  );
}
