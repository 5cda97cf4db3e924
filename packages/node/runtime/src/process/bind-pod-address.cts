/**
 * A preload script for Node.js programs in pods of the process runtime (NODE_OPTIONS=--require). It makes a server that
 * listens on the wildcard address listen on the pod's IP instead, which imitates a network namespace. It does not
 * affect servers on a specific address, a path or a handle, nor UDP sockets on an ephemeral port, which are clients.
 *
 * The file is plain CommonJS that runs on Node.js 12 and later, because the pod chooses the Node.js version.
 */
const net = require('node:net') as typeof import('node:net');
const dgram = require('node:dgram') as typeof import('node:dgram');

const podAddress = process.env['POD_IP'];

type Arguments = unknown[];

function isUnspecified(host: unknown): boolean {
  return host === undefined || host === null || host === '' || host === '0.0.0.0' || host === '::';
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null;
}

/**
 * Rewrites the arguments of `net.Server.listen` to use the pod's IP instead of a wildcard address. `listen` accepts
 * (options), (path), (handle) or (port, host, backlog), each with an optional callback at the end.
 */
function withPodAddress(args: Arguments, address: string): Arguments {
  const [first, second] = args;
  if (isObject(first)) {
    const listensOnPort = first['port'] !== undefined && first['path'] === undefined && first['fd'] === undefined;
    if (!listensOnPort || !isUnspecified(first['host'])) return args;
    return [{ ...first, host: address, ipv6Only: false }, ...args.slice(1)];
  }
  const isPath = typeof first === 'string' && !/^\d+$/.test(first.trim());
  if (isPath || first === true || first === false) return args;
  if (typeof first === 'function' || args.length === 0) return [0, address, ...args];
  if (typeof second === 'string') return isUnspecified(second) ? [first, address, ...args.slice(2)] : args;
  if (second === undefined || second === null) return [first, address, ...args.slice(2)];
  return [first, address, ...args.slice(1)];
}

/**
 * Rewrites the arguments of `dgram.Socket.bind` to use the pod's IP instead of a wildcard address. `bind` accepts
 * (options) or (port, address), each with an optional callback at the end.
 */
function withPodAddressForDatagrams(args: Arguments, address: string): Arguments {
  const [first, second] = args;
  if (isObject(first)) {
    const named = first['port'] !== undefined && first['port'] !== 0 && first['fd'] === undefined;
    return named && isUnspecified(first['address']) ? [{ ...first, address }, ...args.slice(1)] : args;
  }
  if (typeof first !== 'number' || first === 0) return args;
  if (typeof second === 'string') return isUnspecified(second) ? [first, address, ...args.slice(2)] : args;
  if (typeof second === 'function') return [first, address, second];
  return [first, address, ...args.slice(2)];
}

interface Patchable {
  [method: string]: (...args: Arguments) => unknown;
}

function patch(target: object, method: string, rewrite: (args: Arguments, address: string) => Arguments): void {
  const methods = target as Patchable;
  const original = methods[method];
  if (podAddress === undefined || !original) return;
  methods[method] = function patched(this: unknown, ...args: Arguments): unknown {
    return original.apply(this, rewrite(args, podAddress));
  };
}

patch(net.Server.prototype, 'listen', withPodAddress);
patch(dgram.Socket.prototype, 'bind', withPodAddressForDatagrams);
