// The player's own document. It runs in a sandboxed frame, and gets a recording from the console as a message.

import 'asciinema-player/dist/bundle/asciinema-player.css';
import './player.css';
import { type Player, create } from 'asciinema-player';
import { cleanCast } from './cast';

const IDLE_SECONDS_MAX = 2;
/** The same as for code in the console. */
const FONTS = "ui-monospace, 'SF Mono', Consolas, 'Liberation Mono', monospace";

let player: Player | undefined;

addEventListener('message', ({ source, data }) => {
  if (source !== parent || typeof data?.cast !== 'string') return;
  player?.dispose();
  player = create({ data: cleanCast(data.cast) }, document.body, {
    autoPlay: true,
    controls: true,
    fit: 'both',
    idleTimeLimit: IDLE_SECONDS_MAX,
    speed: data.speed,
    terminalFontFamily: FONTS,
  });
});
