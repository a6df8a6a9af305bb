# docs/nix.md says which parts of this flake were run.
{
  description = "Aspen: a strongly consistent cluster on an encrypted mesh";

  inputs.nixpkgs.url = "github:NixOS/nixpkgs/nixos-unstable";

  outputs = { self, nixpkgs }: {
    packages = nixpkgs.lib.genAttrs [ "x86_64-linux" "aarch64-linux" ] (system: {
      default = nixpkgs.legacyPackages.${system}.callPackage ./packaging/nix/package.nix { };
    });

    nixosModules.default = { lib, pkgs, ... }: {
      imports = [ ./packaging/nix/module.nix ];
      services.aspen.package = lib.mkDefault self.packages.${pkgs.stdenv.hostPlatform.system}.default;
    };
  };
}
