/**
 * Handles `pods/exec`, `pods/attach` and `pods/portforward` by proxying the connection to the kubelet of the pod's
 * node.
 */
import { type Pod, type Target, badRequest } from '@flotilla/api';
import type { Exchange, StreamAnswer } from '../http/exchange.ts';
import { isTakenOver } from '../http/upgrade.ts';
import type { Registry } from '../registry/registry.ts';
import { admittedConnection } from './admitted-connection.ts';
import type { SubresourceHandler, SubresourceHandlers } from './dispatch.ts';
import { type Destination, forwardRequest } from './forward.ts';
import { type KubeletAccess, resolveContainerName } from './kubelet-access.ts';

/** The query parameter of each stream, as a pair of the name that clients use and the name that the kubelet expects. */
const streams = [
  ['stdin', 'input'],
  ['stdout', 'output'],
  ['stderr', 'error'],
  ['tty', 'tty'],
] as const;

interface CommandOptions extends Readonly<Partial<Record<(typeof streams)[number][0], boolean>>> {
  readonly container?: string;
  readonly command?: readonly string[];
}

export function podConnectionHandlers(registry: Registry, kubelets: KubeletAccess): SubresourceHandlers {
  const open = async (target: Target, exchange: Exchange, pathOf: (pod: Pod) => string): Promise<StreamAnswer> => {
    const pod = (await registry.get(target, '', '', exchange)) as Pod;
    const path = pathOf(pod);
    const nodeName = pod.spec.nodeName ?? '';
    if (nodeName === '') throw badRequest(`pod ${target.name} does not have a host assigned`);
    if (!isTakenOver(exchange.request)) throw badRequest('Upgrade request required');
    const address = await kubelets.addressOf(nodeName, exchange);
    const answer = await connect(exchange, { scheme: 'https', ...address, agent: kubelets.agent, path });
    // An upgraded connection cannot be reused, and another command often follows, so open the next kubelet connection
    // in advance.
    if (answer.code === 101) exchange.request.socket.once('close', () => kubelets.prepare(address));
    return answer;
  };
  const inContainer = (action: 'exec' | 'attach'): SubresourceHandler => ({
    connect: (target, exchange) =>
      admittedConnection(registry, exchange, {
        target,
        subresource: action,
        kind: action === 'exec' ? 'PodExecOptions' : 'PodAttachOptions',
        options: commandOptions(action, exchange.url.searchParams),
        open: (options) => open(target, exchange, (pod) => commandPath(action, pod, options)),
      }),
  });
  const portForward: SubresourceHandler = {
    connect: (target, exchange) =>
      admittedConnection(registry, exchange, {
        target,
        subresource: 'portforward',
        kind: 'PodPortForwardOptions',
        options: portOptions(exchange.url.searchParams),
        open: ({ ports = [] }) =>
          open(
            target,
            exchange,
            (pod) => `/portForward/${podPath(pod)}${ports.length > 0 ? `?port=${ports.join(',')}` : ''}`,
          ),
      }),
  };
  return { 'pods/exec': inContainer('exec'), 'pods/attach': inContainer('attach'), 'pods/portforward': portForward };
}

/**
 * Proxies an upgrade request to a kubelet. If the kubelet refuses a WebSocket, the connection is translated to SPDY.
 * Only other kubelet implementations need that, because Flotilla's kubelet supports every client protocol.
 */
async function connect(exchange: Exchange, kubelet: Destination): Promise<StreamAnswer> {
  const answer = await forwardRequest(exchange, kubelet);
  if (answer.code === 101 || exchange.request.headers['sec-websocket-protocol'] === undefined) return answer;
  const { translateToSpdy } = await import('./spdy-translation.ts');
  const translated = await translateToSpdy(exchange, kubelet);
  if (!translated) return answer;
  // Drain the kubelet's rejection response, so that its connection can be reused.
  for await (const _ of answer.chunks);
  return translated;
}

function commandOptions(action: 'exec' | 'attach', query: URLSearchParams): CommandOptions {
  const container = query.get('container') ?? '';
  const wanted = streams.filter(([name]) => ['true', '1'].includes(query.get(name)?.toLowerCase() ?? ''));
  return {
    ...Object.fromEntries(wanted.map(([name]) => [name, true])),
    ...(container !== '' && { container }),
    ...(action === 'exec' && { command: query.getAll('command') }),
  };
}

function commandPath(action: string, pod: Pod, options: CommandOptions): string {
  const container = resolveContainerName(pod, options.container ?? '');
  const query = new URLSearchParams();
  for (const port of options.command ?? []) query.append('command', port);
  for (const [name, passed] of streams) if (options[name] === true) query.set(passed, '1');
  return `/${action}/${podPath(pod)}/${encodeURIComponent(container)}?${query.toString()}`;
}

/**
 * Parses the `ports` query parameters of a port-forward request.
 * @throws ApiError BadRequest if a port is not a number.
 */
function portOptions(query: URLSearchParams): { readonly ports?: readonly number[] } {
  const ports = query.getAll('ports').flatMap((list) => list.split(','));
  const wrong = ports.find((port) => !/^\d{1,5}$/u.test(port));
  if (wrong !== undefined) throw badRequest(`${JSON.stringify(wrong)} is not a valid port`);
  return ports.length === 0 ? {} : { ports: ports.map(Number) };
}

function podPath({ metadata }: Pod): string {
  return [metadata.namespace ?? '', metadata.name].map(encodeURIComponent).join('/');
}
