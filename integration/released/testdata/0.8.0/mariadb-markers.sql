CREATE DATABASE gavel;
USE gavel;
CREATE TABLE `branch` (
  `number` bigint(20) unsigned NOT NULL AUTO_INCREMENT,
  `name` varbinary(44) NOT NULL,
  `db` varchar(64) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  `connection` bigint(20) unsigned NOT NULL,
  `user` varchar(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  `made` timestamp(6) NOT NULL DEFAULT current_timestamp(6),
  PRIMARY KEY (`number`),
  UNIQUE KEY `name` (`name`)
) ENGINE=InnoDB AUTO_INCREMENT=3 DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_uca1400_ai_ci;
INSERT INTO branch VALUES ('1', 'delegate.3630219130', 'bank', '4294967295', 'root@localhost', '2027-01-09 18:25:11.222241');
INSERT INTO branch VALUES ('2', 'gavel1.0000000vsjde.000000000000y.1', 'bank', '4294967295', 'root@localhost', '2027-01-09 18:25:11.255613');
CREATE TABLE `horizon` (
  `log` bigint(20) unsigned NOT NULL,
  `db` int(10) unsigned NOT NULL,
  `low` bigint(20) unsigned NOT NULL,
  PRIMARY KEY (`log`,`db`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_uca1400_ai_ci;
CREATE TABLE `identity` (
  `one` tinyint(4) NOT NULL,
  `system` bigint(20) unsigned NOT NULL,
  `high` bigint(20) unsigned NOT NULL DEFAULT 0,
  `writes` bigint(20) unsigned NOT NULL DEFAULT 0,
  PRIMARY KEY (`one`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_uca1400_ai_ci;
INSERT INTO identity VALUES ('1', '965667767878674749', '0', '1');
CREATE TABLE `marker` (
  `txid` char(36) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
  `db` int(10) unsigned NOT NULL,
  `decision` varbinary(8192) DEFAULT NULL,
  PRIMARY KEY (`txid`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_uca1400_ai_ci;
INSERT INTO marker VALUES ('00000000-1bcc-89ae-8000-00000000001e', '3630219130', '010102010207018201AC02');
INSERT INTO marker VALUES ('00000000-1bcc-89ae-8000-00000000001f', '3630219130', NULL);
CREATE TABLE `resolver` (
  `log` bigint(20) unsigned NOT NULL,
  `db` int(10) unsigned NOT NULL,
  `epoch` bigint(20) unsigned NOT NULL,
  `instance` varchar(32) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
  PRIMARY KEY (`log`,`db`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_uca1400_ai_ci;
INSERT INTO resolver VALUES ('29149614', '3630219130', '3', 'E2OKUNKO');
CREATE DATABASE bank;
USE bank;
