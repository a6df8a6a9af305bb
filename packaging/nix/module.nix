# A node on NixOS. The unit comes from the package, so it is the same as on Debian.
{ config, lib, pkgs, ... }:

let
  cfg = config.services.aspen;
  toml = pkgs.formats.toml { };
  # No "aspen init" can write this file, so the service begins its node itself.
  settings = builtins.fromTOML (builtins.readFile ../files/node.toml) // { existing = false; } // cfg.settings;
  file = toml.generate "node.toml" settings;
in
{
  options.services.aspen = {
    enable = lib.mkEnableOption "an Aspen cluster node";
    openFirewall = lib.mkEnableOption "the node's UDP port in the firewall";
    package = lib.mkOption {
      type = lib.types.package;
      description = "The package with aspen and its service unit.";
    };
    settings = lib.mkOption {
      inherit (toml) type;
      default = { };
      example = { bind-port = 4700; };
      description = "Flags of `aspen start`. All users can read them, so name secrets only by their files.";
    };
  };

  config = lib.mkIf cfg.enable {
    users.users.aspen = { isSystemUser = true; group = "aspen"; home = "/var/lib/aspen"; };
    users.groups.aspen = { };
    environment.systemPackages = [ cfg.package ];
    environment.etc."aspen/node.toml".source = file;
    networking.firewall.allowedUDPPorts = lib.mkIf cfg.openFirewall [ settings.bind-port ];
    systemd.packages = [ cfg.package ];
    systemd.services.aspen = {
      wantedBy = [ "multi-user.target" ];
      restartTriggers = [ file ];
      # The forge runs git.
      path = [ pkgs.git ];
    };
  };
}
