// Says whether a script ran, once an image came or did not.
(address) => new Promise((done) => {
  const script = document.createElement("script");
  script.textContent = "window.ran = true";
  const image = document.createElement("img");
  image.onload = image.onerror = () => done(window.ran === true);
  image.src = address;
  document.body.append(script, image);
})
