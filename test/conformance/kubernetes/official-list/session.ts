/**
 * Gives a scenario its own namespace, and short functions to act in it. A "target" is either an absolute URL path, or
 * starts with the plural of a built-in resource: `pods`, `pods/web/log?tailLines=1`.
 */
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { text } from 'node:stream/consumers';
import { inspect } from 'node:util';
import { type KubeObject, type Pod, builtinKinds } from '@flotilla/api';
import { execInPod } from '@flotilla/api-client/pod-exec';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { busyboxImage } from '../../../support/hosts/containers.ts';
import { kubernetesProgram } from '../../../support/programs.ts';
import type { Cluster } from './clusters.ts';

/** Scenarios by their titles. */
export type Scenarios = Readonly<Record<string, (s: Session, t: Test) => Promise<void>>>;

export const shell = (script: string) => ({ command: ['sh', '-c', script] });

/** Returns a BusyBox container, which sleeps by default. */
export const container = (name: string, fields: object = {}) => ({ name, image: busyboxImage, ...fields });

export function podTemplate(app: string, main: object = {}, spec: object = {}) {
  const containers = [container('main', main)];
  return { metadata: { labels: { app } }, spec: { terminationGracePeriodSeconds: 1, containers, ...spec } };
}

/** Objects may have more fields than the pattern, but lists may not have more items. */
function matches(value: unknown, pattern: unknown): boolean {
  if (pattern instanceof RegExp) return pattern.test(typeof value === 'string' ? value : JSON.stringify(value ?? null));
  if (typeof pattern !== 'object' || pattern === null) return value === pattern;
  if (typeof value !== 'object' || value === null) return false;
  if (Array.isArray(pattern) && Reflect.get(value, 'length') !== pattern.length) return false;
  return Object.entries(pattern).every(([key, inner]) => matches(Reflect.get(value, key), inner));
}

const polling = { pauseMs: 500 };

export class Session {
  readonly cluster: Cluster;
  readonly namespace: string;
  readonly #t: Test;

  constructor(t: Test, cluster: Cluster, namespace: string) {
    this.#t = t;
    this.cluster = cluster;
    this.namespace = namespace;
  }

  path(target: string): string {
    if (target.startsWith('/')) return target;
    const [name = '', plural, group] = /^(\w+)(?:\.([\w.]+))?/u.exec(target) ?? [];
    const kinds = builtinKinds.kinds.filter((one) => one.plural === plural);
    const kind = kinds.find((one) => one.group === (group ?? '')) ?? kinds[0];
    const root = kind?.group === '' ? '/api/v1' : `/apis/${kind?.apiVersion}`;
    return `${root}${kind?.namespaced ? `/namespaces/${this.namespace}` : ''}/${plural}${target.slice(name.length)}`;
  }

  async send(method: string, target: string, body: object | string = '', more: object = {}) {
    const { server, tls } = this.cluster.access;
    const sent = typeof body === 'string' ? body : JSON.stringify(body);
    const type = method === 'PATCH' ? 'application/strategic-merge-patch+json' : 'application/json';
    const headers = { 'content-type': type, 'content-length': Buffer.byteLength(sent), ...more };
    const call = request(server + this.path(target), { ...tls, servername: tls.serverName, method, headers });
    const [response] = (await once(call.end(sent), 'response')) as [IncomingMessage];
    return { code: response.statusCode ?? 0, headers: response.headers, text: await text(response) };
  }

  /** Like `send`, but parses the response, and throws if the request has failed. */
  async call<T = KubeObject>(method: string, target: string, body?: object, headers?: object): Promise<T> {
    const answer = await this.send(method, target, body, headers);
    if (answer.code >= 300) throw new Error(`${method} ${target}: ${answer.text}`);
    return JSON.parse(answer.text) as T;
  }

  get<T = KubeObject>(target: string): Promise<T> {
    return this.call('GET', target);
  }

  async list<T = Pod>(target: string): Promise<readonly T[]> {
    return (await this.get<{ items: T[] }>(target)).items;
  }

  create<T = KubeObject>(target: string, name: string, fields: object = {}): Promise<T> {
    return this.call('POST', target, { ...fields, metadata: { ...(fields as Partial<KubeObject>).metadata, name } });
  }

  patch<T = KubeObject>(target: string, patch: object): Promise<T> {
    return this.call('PATCH', target, patch);
  }

  /** Replaces the top-level fields that `change` returns, and starts over if a controller has written in between. */
  update<T extends object = KubeObject>(target: string, change: (current: T) => object): Promise<T> {
    const write = async (): Promise<T> => {
      const current = await this.get<T>(target);
      return this.call<T>('PUT', target, { ...current, ...change(current) });
    };
    return until<T>(write, { retryOn: (error) => String(error).includes('"Conflict"') });
  }

  /** Waits until the probe's result matches the pattern. A regular expression is matched against text, or else JSON. */
  async sees(what: string, probe: () => Promise<unknown>, pattern: unknown): Promise<void> {
    const description = `${what} matches ${inspect(pattern, { depth: 9, breakLength: Infinity, compact: true })}`;
    const compare = async () => {
      const value = await probe();
      return (
        matches(value, pattern) ||
        JSON.stringify(value, (key, inner: unknown) => (key === 'managedFields' ? undefined : inner))
      );
    };
    await until(description, compare, { ...polling, equals: true });
    this.#t.pass(description.replaceAll(/\s+/gu, ' '));
  }

  has(target: string, pattern: object): Promise<void> {
    return this.sees(target, async () => JSON.parse((await this.send('GET', target)).text) as unknown, pattern);
  }

  serves(target: string, pattern: string | RegExp): Promise<void> {
    return this.sees(target, async () => (await this.send('GET', target)).text, pattern);
  }

  lacks(target: string): Promise<void> {
    return this.has(target, { code: 404 });
  }

  /** Deletes an object, and waits until it is gone. */
  async delete(target: string, options?: object): Promise<void> {
    await this.call('DELETE', target, options);
    await this.lacks(target);
  }

  /** Creates a pod whose label `app` is its name up to the first dash. */
  createPod(name: string, main?: object, spec?: object): Promise<Pod> {
    return this.create('pods', name, podTemplate(name.replace(/-.*/u, ''), main, spec));
  }

  /** Creates a pod, and waits until its containers run. */
  async startPod(name: string, main?: object, spec?: object): Promise<Pod> {
    const containerStatuses = (await this.createPod(name, main, spec)).spec.containers.map(() => ({
      state: { running: {} },
    }));
    await this.has(`pods/${name}`, { status: { podIP: /\d/u, containerStatuses } });
    return this.get(`pods/${name}`);
  }

  /** Runs a script in `POD` or `POD/CONTAINER`, and returns its output with all white space reduced to single spaces. */
  async exec(place: string, script: string): Promise<string> {
    const [pod = '', name = 'main'] = place.split('/');
    let output = '';
    await execInPod(this.cluster.access, {
      namespace: this.namespace,
      pod,
      container: name,
      ...shell(`exec 2>&1; PATH=/bin:/usr/bin; ${script}`),
      onOutput: (bytes) => (output += bytes.toString()),
      signal: new AbortController().signal,
    });
    return output.trim().replaceAll(/\s+/gu, ' ');
  }

  prints(place: string, script: string, pattern: string | RegExp): Promise<void> {
    return this.sees(script, () => this.exec(place, script), pattern);
  }

  /** Runs a script on the control plane's machine, where `kubectl` acts in this namespace. */
  sh(script: string): Promise<string> {
    const kubectl = `${kubernetesProgram('kubectl')} --kubeconfig=${this.cluster.kubeconfig} -n ${this.namespace}`;
    return this.cluster.server.sh(`kubectl() { ${kubectl} "$@"; }\n${script}`);
  }
}
