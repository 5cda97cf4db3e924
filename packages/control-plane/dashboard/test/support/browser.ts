/**
 * A fake browser for testing the dashboard's logic. It provides the location, `fetch`, WebSockets, a manual clock, and
 * a way to mount hooks.
 */
import { h, render } from 'preact';
import { act } from 'preact/test-utils';
import type { Test } from 'tap';
import { useDiscovery } from '../../dist/server/discovery.js';

/** The base URL of the API server. It has a path prefix, to simulate a dashboard that is served through a proxy. */
const server = 'https://proxy.test/secret';

export interface Sent {
  readonly method: string;
  /** The request path, including the query and excluding the proxy's prefix. */
  readonly path: string;
  readonly headers: Readonly<Record<string, string>> | undefined;
  readonly body: string | undefined;
  readonly signal: AbortSignal | undefined;
}

export class Socket extends EventTarget {
  static readonly OPEN = 1;
  static opened: Socket[] = [];
  readonly url: string;
  readonly protocols: readonly string[];
  readonly sent: string[] = [];
  readyState = 0;
  binaryType = 'blob';
  onopen?: () => void;
  onmessage?: (event: { data: unknown }) => void;
  onclose?: (event: { code: number }) => void;

  constructor(url: string, protocols: readonly string[]) {
    super();
    this.url = url;
    this.protocols = protocols;
    Socket.opened.push(this);
  }

  accept(): void {
    this.readyState = Socket.OPEN;
    this.onopen?.();
  }

  receive(data: unknown): void {
    this.onmessage?.({ data });
    this.dispatchEvent(new MessageEvent('message', { data }));
  }

  send(bytes: Uint8Array): void {
    this.sent.push(Buffer.from(bytes).toString());
  }

  close(code = 1000): void {
    this.readyState = 3;
    this.onclose?.({ code });
    this.dispatchEvent(new Event('close'));
  }
}

export const refusal = (code: number, message: string): Response => Response.json({ message }, { status: code });

async function settle(): Promise<void> {
  for (let turn = 0; turn < 4; turn++) await act(() => new Promise<void>((resolve) => setImmediate(resolve)));
}

/**
 * Installs the fake browser's globals until the test ends.
 * @param answer handles each request by returning a Response, or a value to send as JSON. It throws to simulate an
 *   unreachable server.
 */
export function openBrowser(t: Test, answer: (sent: Sent) => unknown = () => ({})) {
  const requests: Sent[] = [];
  const events = new EventTarget();
  const location = { href: `${server}/dashboard/`, hash: '' };
  const unmounts: (() => void)[] = [];
  let nowMs = 1_000_000;
  let timers: { readonly atMs: number; run(): void }[] = [];
  const setTimeout = (run: () => void, delayMs: number): unknown => {
    timers.push({ atMs: nowMs + delayMs, run });
    return timers.at(-1);
  };
  const original = {
    setTimeout: globalThis.setTimeout,
    clearTimeout: globalThis.clearTimeout,
    fetch: globalThis.fetch,
  };
  const clearTimeout = (timer: never): void => {
    if (!timers.includes(timer)) original.clearTimeout(timer);
    timers = timers.filter((one) => one !== timer);
  };
  const originalNow = Date.now;
  Socket.opened = [];
  Date.now = () => nowMs;
  Object.assign(globalThis, {
    location,
    setTimeout,
    clearTimeout,
    window: { setTimeout },
    WebSocket: Socket,
    addEventListener: events.addEventListener.bind(events),
    removeEventListener: events.removeEventListener.bind(events),
    async fetch(url: URL, { method = 'GET', headers, body, signal }: Partial<Sent>) {
      const sent = { method, path: url.href.replace(server, ''), headers, body, signal };
      requests.push(sent);
      const answered = await answer(sent);
      return answered instanceof Response ? answered : Response.json(answered);
    },
  });

  async function advance(ms: number): Promise<void> {
    const endMs = nowMs + ms;
    for (;;) {
      await settle();
      const [next] = timers.filter(({ atMs }) => atMs <= endMs).sort((one, other) => one.atMs - other.atMs);
      if (!next) break;
      timers = timers.filter((timer) => timer !== next);
      nowMs = next.atMs;
      next.run();
    }
    nowMs = endMs;
  }

  t.teardown(async () => {
    for (const unmount of unmounts) unmount();
    await advance(1_000);
    Object.assign(globalThis, original);
    Date.now = originalNow;
  });

  return {
    requests,
    advance,
    paths: (): readonly string[] => requests.map(({ path }) => path),
    async visit(hash: string): Promise<void> {
      location.hash = hash;
      events.dispatchEvent(new Event('hashchange'));
      await settle();
    },
    /** Mounts a component that calls the hook and renders nothing. `drawn` holds the hook's latest return value. */
    async mount<T>(useHook: () => T) {
      const parent = { childNodes: [] } as unknown as HTMLElement;
      const Probe = (): null => {
        mounted.drawn = useHook();
        return null;
      };
      const mounted = {
        drawn: undefined as T,
        async redraw(): Promise<void> {
          await act(() => render(h(Probe, {}), parent));
          await settle();
        },
        unmount: (): void => void act(() => render(null, parent)),
      };
      unmounts.push(mounted.unmount);
      await mounted.redraw();
      return mounted;
    },
  };
}

/** Builds a resource entry of an aggregated discovery document. */
export function resource(plural: string, kind: string, more: object = {}): object {
  return { resource: plural, responseKind: { kind }, scope: 'Namespaced', verbs: ['list', 'watch'], ...more };
}

export const group = (name: string | undefined, resources: readonly object[]): object => ({
  metadata: { name },
  versions: [{ version: 'v1', resources }],
});

/**
 * Runs the dashboard's API discovery with a few kinds. The discovery module remembers them for the rest of the test
 * process.
 */
export async function discoverKinds(t: Test): Promise<void> {
  const core = [
    resource('pods', 'Pod', { subresources: [{ subresource: 'status' }] }),
    resource('nodes', 'Node', { scope: 'Cluster' }),
    resource('configmaps', 'ConfigMap'),
  ];
  const plural = (kind: string): object => resource(`${kind.toLowerCase()}s`, kind);
  const groups = [
    group('apps', ['Deployment', 'StatefulSet', 'DaemonSet', 'ReplicaSet'].map(plural)),
    group('batch', ['Job', 'CronJob'].map(plural)),
    group('example.com', [resource('readings', 'Reading', { verbs: ['list'] })]),
  ];
  await t.test('useDiscovery finds the kinds that the fake API server serves', async (t) => {
    const browser = openBrowser(t, ({ path }) => ({ items: path === '/api' ? [group(undefined, core)] : groups }));
    t.equal((await browser.mount(useDiscovery)).drawn.value?.length, 10);
  });
}
