import { EventEmitter } from 'node:events';
import t from 'tap';
import { answerPings } from '@flotilla/wire';

t.test('while a peer reads no pongs, only its newest ping is kept', async (t) => {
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
