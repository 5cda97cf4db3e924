/** Tests that `answerPings` buffers only a bounded number of WebSocket pongs. */
import { EventEmitter } from 'node:events';
import t from 'tap';
import { answerPings } from '@flotilla/wire';

t.test('answerPings keeps only the newest WebSocket ping while the peer is not reading pongs', async (t) => {
  const pongs: string[] = [];
  const unsent: (() => void)[] = [];
  const pong = (data: Buffer, _mask: undefined, onSent: () => void): void => {
    pongs.push(data.toString());
    unsent.push(onSent);
  };
  const socket = answerPings(Object.assign(new EventEmitter(), { pong }));
  for (let i = 1; i <= 1000; i++) socket.emit('ping', Buffer.from(String(i)));
  t.strictSame(pongs, ['1']);
  for (const onSent of unsent) onSent();
  socket.emit('ping', Buffer.from('later'));
  t.strictSame(pongs, ['1', '1000', 'later']);
});
