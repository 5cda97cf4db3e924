/** Opens gRPC channels to a plugin's Unix socket. */
import { type Socket, connect } from 'node:net';
import { existsSync } from 'node:fs';
import { shortenSocketPath } from '@flotilla/linux';
import { type Channel, type ServiceClient, type ServiceTable, connectService, openChannel } from '@flotilla/wire';

/**
 * The interval of keepalive pings. It is long because Go's gRPC servers disconnect a client that pings more often than
 * every 5 minutes.
 */
const keepaliveMs = 600_000;

/**
 * Opens a channel to a socket, whose path may be longer than a socket address can hold.
 * @param disconnected called whenever a connection has ended, or an attempt to connect has failed
 */
export function openPluginChannel(path: string, disconnected?: () => void): Channel {
  const dial = (): Socket => {
    const short = existsSync(path) ? shortenSocketPath(path) : undefined;
    return connect(short?.path ?? path).once('close', () => {
      short?.release();
      disconnected?.();
    });
  };
  return openChannel({ target: `unix:${path}`, connect: dial, keepaliveMs });
}

/** Calls `use` with a client that has its own connection. */
export async function withService<T extends ServiceTable, R>(
  socket: string,
  table: T,
  use: (client: ServiceClient<T>) => Promise<R>,
): Promise<R> {
  const channel = openPluginChannel(socket);
  try {
    return await use(connectService(channel, table));
  } finally {
    channel.close();
  }
}
