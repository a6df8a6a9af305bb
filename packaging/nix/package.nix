# The program with its links, and the service unit of the Debian package.
{ lib, rustPlatform }:

rustPlatform.buildRustPackage {
  pname = "aspen";
  inherit ((lib.importTOML ../../Cargo.toml).workspace.package) version;
  src = lib.cleanSource ../..;
  cargoLock.lockFile = ../../Cargo.lock;
  buildFeatures = [ "wasm" ];
  cargoBuildFlags = [ "--package=aspen" ];
  # The tests install programs and create namespaces.
  doCheck = false;

  postInstall = ''
    for link in aspen-cli aspen-fuse aspen-node net-mesh; do ln -s aspen $out/bin/$link; done
    install -Dm644 -t $out/lib/systemd/system packaging/files/aspen.service
    substituteInPlace $out/lib/systemd/system/aspen.service \
      --replace-fail /usr/bin/ $out/bin/
  '';

  meta = {
    description = "Strongly consistent cluster on an encrypted mesh";
    license = [ lib.licenses.mit lib.licenses.asl20 ];
    mainProgram = "aspen";
    platforms = lib.platforms.linux;
  };
}
