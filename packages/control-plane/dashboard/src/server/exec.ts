/** Joins a terminal to `exec` of a pod, by `v5.channel.k8s.io`: the first byte of a message names its channel. */
import type { Status } from '@flotilla/api';
import { openSocket } from './request.ts';

const channels = { input: 0, status: 3, size: 4 } as const;
const command = ['sh', '-c', 'export TERM=xterm-256color; command -v bash >/dev/null && exec bash; exec sh'];

/** The part of xterm's terminal that a shell needs. */
interface ShellTerminal {
  readonly cols: number;
  readonly rows: number;
  onData(listener: (text: string) => void): unknown;
  onResize(listener: () => void): unknown;
  write(output: string | Uint8Array): void;
  focus(): void;
}

/** Starts a shell in the container. When it ends, the terminal says why. Returns a function that disconnects without a word. */
export function connectShell(
  terminal: ShellTerminal,
  { podPath, container }: Record<'podPath' | 'container', string>,
): () => void {
  const query = new URLSearchParams({ container, stdin: 'true', stdout: 'true', tty: 'true' });
  for (const word of command) query.append('command', word);
  const socket = openSocket(`${podPath}/exec?${query.toString()}`, ['v5.channel.k8s.io']);
  socket.binaryType = 'arraybuffer';
  const send = (channel: number, text: string): void => {
    if (socket.readyState === WebSocket.OPEN)
      socket.send(new TextEncoder().encode(String.fromCharCode(channel) + text));
  };
  const sendSize = (): void => send(channels.size, JSON.stringify({ Width: terminal.cols, Height: terminal.rows }));
  terminal.onData((text) => send(channels.input, text));
  terminal.onResize(sendSize);

  // A browser does not tell a page why a websocket was refused.
  let exitMessage =
    'Could not open a shell: the container must be running, and you need permission to create pods/exec.';
  socket.onopen = () => {
    exitMessage = 'The connection was lost.';
    sendSize();
    terminal.focus();
  };
  socket.onmessage = ({ data }: MessageEvent<ArrayBuffer>) => {
    const message = new Uint8Array(data);
    const bytes = message.subarray(1);
    if (message[0] !== channels.status) terminal.write(bytes);
    else if (bytes.length > 0)
      exitMessage = (JSON.parse(new TextDecoder().decode(bytes)) as Status).message ?? 'The shell exited.';
  };
  socket.onclose = () => terminal.write(`\r\n${exitMessage}`);

  return () => {
    socket.onclose = null;
    socket.close();
  };
}
