/**
 * Checks logs, exec, attach and port forwarding in a mixed cluster. Each streaming subprotocol is tested separately,
 * because kubectl falls back to SPDY, which would hide a broken WebSocket implementation.
 */
import { once } from 'node:events';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { WebSocket } from 'ws';
import { adminKubeconfig } from '../../support/control-plane/control-plane.ts';
import { kubernetesProgram } from '../../support/programs.ts';
import type { MixedCluster } from './cluster.ts';

const [v4, v5] = ['v4.channel.k8s.io', 'v5.channel.k8s.io'];
const [stdin, stdout, stderr, status, closeChannel] = [0, 1, 2, 3, 255];

/**
 * Opens a WebSocket to a pod's subresource with the given subprotocol.
 * @param path the part of the URL after `pods/`
 */
async function connect({ plane }: MixedCluster, path: string, protocol: string) {
  const socket = new WebSocket(`${plane.server}/api/v1/namespaces/shop/pods/${path}`, [protocol], plane.tls);
  const messages: Buffer[] = [];
  let isClosed = false;
  socket.on('message', (message: Buffer) => messages.push(message));
  socket.on('close', () => (isClosed = true));
  await once(socket, 'open');
  // Ignore later errors, because a kubelet may reset the connection after its last message.
  socket.on('error', () => socket.terminate());
  return {
    messages,
    closed: () => until(`${path} is closed`, () => isClosed),
    close: () => socket.terminate(),
    send: (channel: number, data: string) => socket.send(Buffer.concat([Buffer.of(channel), Buffer.from(data)])),
    textOf: (channel: number): string =>
      Buffer.concat(messages.filter(([first]) => first === channel).map((one) => one.subarray(1))).toString('latin1'),
  };
}

export async function exec(
  cluster: MixedCluster,
  pod: string,
  script: string,
  { protocol = v5, input }: { readonly protocol?: string; readonly input?: string } = {},
) {
  const query = `stdin=${input !== undefined}&stdout=true&stderr=true&command=sh&command=-c&command=${encodeURIComponent(script)}`;
  const stream = await connect(cluster, `${pod}/exec?${query}`, protocol);
  if (input !== undefined) stream.send(stdin, input);
  if (input !== undefined && protocol === v5) stream.send(closeChannel, String.fromCharCode(stdin));
  await stream.closed();
  return { stdout: stream.textOf(stdout), stderr: stream.textOf(stderr), status: stream.textOf(status) };
}

/**
 * Checks logs, exec, attach and port forwarding over each protocol. The pod `pods.web` must serve HTTP on port 8080,
 * and `pods.agent` must run `cat`.
 */
export async function checkStreams(
  t: Test,
  cluster: MixedCluster,
  pods: Record<'web' | 'agent', string>,
): Promise<void> {
  const { web, agent } = pods;
  t.equal(await cluster.sh('kubectl -n shop logs "$1"', web), 'started open-sesame', 'logs');
  const logs = await connect(cluster, `${web}/log`, 'binary.k8s.io');
  await logs.closed();
  t.equal(Buffer.concat(logs.messages).toString(), 'started open-sesame\n', 'logs by binary.k8s.io');

  for (const protocol of [v4, v5]) {
    // Only protocol v5 can close stdin, so with v4 the command reads a single line instead of waiting for the end of
    // its input.
    const script = `${protocol === v5 ? 'cat' : 'head -n 1'}; echo oops >&2; exit 7`;
    t.match(
      await exec(cluster, web, script, { protocol, input: 'ping\n' }),
      { stdout: /^ping\n$/, stderr: /^oops\n$/, status: /"reason":"ExitCode","message":"7"/ },
      `exec by ${protocol}`,
    );
    const attached = await connect(cluster, `${agent}/attach?stdin=true&stdout=true`, protocol);
    // Keep sending until an echo arrives. The runtime attaches stdin before stdout, so the first echo may be lost.
    const echoes = (): boolean => {
      attached.send(stdin, `${protocol}\n`);
      return attached.textOf(stdout).includes(protocol);
    };
    await t.resolves(until('cat echoes', echoes, { pauseMs: 200 }), `attach by ${protocol}`);
    attached.close();
  }

  const forwarded = await connect(cluster, `${web}/portforward?ports=8080`, v4);
  forwarded.send(0, 'GET / HTTP/1.0\r\n\r\n');
  await until('the page has come', () => forwarded.textOf(0).endsWith('hello'));
  t.equal(forwarded.textOf(0).slice(0, 6), '\u0090\u001FHTTP', `port forwarding by ${v4} begins with the port`);
  forwarded.close();

  await checkKubectl(t, cluster, { pod: web, usesWebSockets: false });
  await checkKubectl(t, cluster, { pod: web, usesWebSockets: true });
}

async function checkKubectl(
  t: Test,
  { plane: { host } }: MixedCluster,
  { pod, usesWebSockets }: { readonly pod: string; readonly usesWebSockets: boolean },
): Promise<void> {
  const env = {
    KUBECONFIG: adminKubeconfig,
    KUBECTL_REMOTE_COMMAND_WEBSOCKETS: String(usesWebSockets),
    KUBECTL_PORT_FORWARD_WEBSOCKETS: String(usesWebSockets),
  };
  const protocol = usesWebSockets ? 'WebSocket' : 'SPDY';
  // With `-v=4`, kubectl logs when it falls back from WebSocket to SPDY, which is checked below.
  const kubectl = [kubernetesProgram('kubectl'), '-n', 'shop', '-v=4'];
  const ran = await host.run([...kubectl, 'exec', '-i', pod, '--', 'sh', '-c', 'cat; exit 7'], { env, input: 'ping' });
  t.has(ran, { code: 7, stdout: 'ping' }, `kubectl exec by ${protocol}`);
  const forwarder = host.start([...kubectl, 'port-forward', pod, ':8080'], { env });
  const [, address = ''] = await forwarder.printed(/Forwarding from (127\S+) /);
  t.equal(await host.sh('curl --silent "$1"', address), 'hello', `kubectl port-forward by ${protocol}`);
  await forwarder.stop();
  t.notMatch(ran.stderr + forwarder.output(), /fallback/i);
}
