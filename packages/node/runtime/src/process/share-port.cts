/**
 * A preload script that lets the Node.js replicas of a Deployment listen on the same TCP port when pods have no address
 * of their own, as on macOS. The replica that gets the port is its _holder_, and also listens on a Unix socket that only
 * this Deployment's replicas know. Each other replica listens on a free port, and registers it at that socket. The
 * holder takes turns between serving a connection and relaying it to them. When the holder goes, one of them takes over.
 *
 * If any other program has the port, the server gets its usual EADDRINUSE.
 */
const fs = require('node:fs') as typeof import('node:fs');
const net = require('node:net') as typeof import('node:net');

type Server = import('node:net').Server;
type Socket = import('node:net').Socket;

const socketPrefix = process.env['FLOTILLA_REPLICA_SOCKETS'];
const loopback = '127.0.0.1';
/** A replica may have the port without having opened its Unix socket yet, so the others ask several times. */
const [maxAttempts, pauseMs] = [20, 100];
const listen = net.Server.prototype.listen as (this: Server, ...args: unknown[]) => Server;

function relay(client: Socket, port: number): void {
  const replica = net.connect({ host: loopback, port, allowHalfOpen: true });
  replica.on('error', () => client.destroy());
  client.on('error', () => replica.destroy());
  client.pipe(replica).pipe(client);
}

/** @param address the arguments of the server's `listen`, without the callback */
function sharePort(server: Server, path: string, address: readonly unknown[]): void {
  const emit = server.emit.bind(server) as (event: string, ...args: unknown[]) => boolean;
  const close = server.close.bind(server);
  const replicas = new Map<Socket, number>();
  /** The steps that undo the sharing, newest first. The list is empty once they have run. */
  const endings: (() => unknown)[] = [() => Object.assign(server, { emit, close })];
  const end = (): void => endings.splice(0).forEach((step) => step());
  let isFirstHolder = true;
  let rotation = 0;

  const hold = (): void => {
    // A holder that was killed has left its socket behind.
    if (fs.existsSync(path)) fs.unlinkSync(path);
    const registry = net.createServer((link) => {
      link.unref().on('error', () => link.destroy());
      link.on('data', (port) => replicas.set(link, Number(String(port))));
      link.on('close', () => replicas.delete(link));
      endings.unshift(() => link.destroy());
    });
    listen.call(registry, path).unref();
    endings.unshift(() => registry.close());
  };
  const dispatch = (client: Socket): void => {
    const port = [...replicas.values()][rotation++ % (replicas.size + 1)];
    if (port === undefined) emit('connection', client);
    else relay(client, port);
  };
  const serveAside = (then: (port: number) => void): void => {
    const report = (): void => then((server.address() as import('node:net').AddressInfo).port);
    if (server.listening) report();
    else listen.call(server, 0, loopback, report);
  };
  const takeOver = (attempt: number): void => {
    if (endings.length === 0) return;
    const front = net.createServer({ allowHalfOpen: true }, dispatch).unref();
    front.on('error', (error) => register(error, attempt));
    listen.call(front, ...address, () => serveAside(hold));
    endings.unshift(() => front.close());
  };
  const register = (error: unknown, attempt: number): void => {
    if (attempt === maxAttempts) {
      end();
      emit('error', error);
      return;
    }
    const link = net.connect(path, () => serveAside((port) => link.unref().write(String(port))));
    link.resume().on('error', () => link.destroy());
    link.on('close', (hasFailed) => (hasFailed ? setTimeout(takeOver, pauseMs, attempt + 1) : takeOver(0)));
    endings.unshift(() => link.destroy());
  };

  Object.assign(server, {
    emit(event: string, ...args: unknown[]): boolean {
      if (!isFirstHolder) return emit(event, ...args);
      if (event === 'listening') hold();
      if (event === 'connection') dispatch(args[0] as Socket);
      else if (event === 'error' && (args[0] as NodeJS.ErrnoException).code === 'EADDRINUSE') {
        isFirstHolder = false;
        register(args[0], 0);
      } else return emit(event, ...args);
      return true;
    },
    close(done?: (error?: Error) => void): Server {
      end();
      return close(done);
    },
  });
}

// The workers of `node:cluster` already share their port, through their primary.
if (socketPrefix !== undefined && !(require('node:cluster') as { isWorker: boolean }).isWorker) {
  net.Server.prototype.listen = function listenShared(this: Server, ...args: unknown[]): Server {
    const [first] = args;
    const port = Number(typeof first === 'object' && first !== null && 'port' in first ? first.port : first);
    const address = args.filter((one) => typeof one !== 'function');
    if (port > 0) sharePort(this, `${socketPrefix}${port}`, address);
    return listen.apply(this, args);
  };
}
