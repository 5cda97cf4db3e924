/**
 * A test daemon that accepts connections from its supervisor and replies to each line with `<name>:<line>`. Its first
 * argument is the name.
 */
import { createServer } from 'node:net';
import { limitConnections } from '@flotilla/base';
import { acceptFromSupervisor } from '@flotilla/base/daemon';

const server = createServer((socket) => {
  socket.on('error', () => socket.destroy());
  socket.on('data', (line) => socket.write(`${process.argv[2]}:${line.toString()}`));
});
const connections = limitConnections(server, { name: 'test' });
acceptFromSupervisor((socket, limits) => {
  connections.adopt(socket, limits);
  return true;
});
process.once('disconnect', () => process.exit(0));
process.send?.({ type: 'ready' });
