// The server cannot know that a proxy serves it below a path, or with TLS. So the examples get the
// address that the reader has opened.
const here = new URL(".", location.href).href.slice(0, -1);
for (const example of document.querySelectorAll("pre"))
  example.textContent = example.textContent.replaceAll(/https?:\/\/[^/\s]+/g, here);
