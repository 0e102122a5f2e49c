// Images made of an object's bytes. A blob URL has the console's origin and none of the response's sandbox, so a document that is
// opened from it runs with the operator's rights. This module alone makes blob URLs, and only of types that cannot contain scripts.
import { html, useEffect, useState } from '../lib/preact.js';

export const isRaster = type => /^image\/(png|jpeg|gif|webp|avif|bmp)$/.test(type);

// Raster shows content, a Blob or an array of bytes, as an image of the given type. It shows nothing unless isRaster(type).
export function Raster({ content, type, alt }) {
  const [url, setURL] = useState(null);
  useEffect(() => {
    if (!isRaster(type)) return setURL(null);
    const made = URL.createObjectURL(new Blob([content], { type }));
    setURL(made);
    return () => URL.revokeObjectURL(made);
  }, [content, type]);
  return url && html`<img src=${url} alt=${alt} />`;
}
