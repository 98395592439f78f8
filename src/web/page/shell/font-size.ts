/** Sizes the font so that the page fills a projector, without canceling the browser's zoom. */

import { estimateZoom, type WindowSize, zoomBetween } from "./zoom.ts";

/** The area that every view needs, in rem. 1 rem is thus 16 px at 720p, and 24 px at 1080p. */
const PROJECTOR_REM = { width: 80, height: 45 };

/** The limits of the font, relative to the browser's own. Beyond 1080p, the page shows more. */
const FONT_LIMITS = { min: "85%", max: "150%" };

/** The width in pixels below which the page has one column, and uses the browser's font size. */
const MIN_FITTED_WIDTH = 896;

/** Keeps the font fitted to the size that the window has at a zoom of 100%, and sets `--zoom`. */
export function fitFontToWindow(): void {
  let previous = measureWindow();
  let zoom = estimateZoom(previous);
  const fit = () => {
    const current = measureWindow();
    zoom *= zoomBetween(previous, current);
    previous = current;
    const [width, height] = [zoom * current.innerWidth, zoom * current.innerHeight];
    const pixels = Math.min(width / PROJECTOR_REM.width, height / PROJECTOR_REM.height);
    const { style } = document.documentElement;
    style.setProperty("--zoom", String(zoom));
    style.fontSize =
      width < MIN_FITTED_WIDTH ? "" : `clamp(${FONT_LIMITS.min}, ${pixels}px, ${FONT_LIMITS.max})`;
  };
  fit();
  addEventListener("resize", fit);
}

function measureWindow(): WindowSize {
  return { innerWidth, innerHeight, outerWidth, outerHeight, devicePixelRatio };
}
